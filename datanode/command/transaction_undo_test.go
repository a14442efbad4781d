package command_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// pipelineOutput sends commands that semicolons separate. It returns the replies and messages, with spaces for line ends and without QUEUED.
func pipelineOutput(t *testing.T, b *commandtest.Bench, s *command.Session, pipeline string) string {
	var commands [][]string
	for line := range strings.SplitSeq(pipeline, ";") {
		commands = append(commands, strings.Fields(line))
	}
	output := b.Pipeline(t, s, commands...) + exectest.Pushed(s)
	return strings.Join(strings.Fields(strings.ReplaceAll(output, "+QUEUED", "")), " ")
}

func TestClientReplyInTransaction(t *testing.T) {
	b := commandtest.New(t)
	for pipeline, want := range map[string]string{
		"MULTI;SET a 1;CLIENT REPLY OFF;EXEC;CLIENT REPLY ON":       "+OK *2 +OK +OK",
		"MULTI;CLIENT REPLY OFF;ECHO a;CLIENT REPLY ON;ECHO b;EXEC": "+OK *4 +OK $1 b",
		"MULTI;CLIENT REPLY SKIP;ECHO a;EXEC;ECHO b;ECHO c":         "+OK *2 $1 a $1 c",
		"CLIENT REPLY OFF;MULTI;ECHO a;CLIENT REPLY ON;ECHO b;EXEC": "+OK $1 b",
	} {
		if got := pipelineOutput(t, b, b.Session(t, commandtest.AWriteSecret), pipeline); got != want {
			t.Errorf("%s: got %q, want %q", pipeline, got, want)
		}
	}
}

func TestFirstTrackingClientInTransaction(t *testing.T) {
	for _, pipeline := range []string{
		"MULTI;CLIENT TRACKING ON;GET k;EXEC;SET k 1",
		"MULTI;CLIENT TRACKING ON;GET k;SET k 1;EXEC",
		"MULTI;CLIENT TRACKING ON OPTIN;CLIENT CACHING YES;GET k;EXEC;SET k 1",
		"MULTI;CLIENT TRACKING ON BCAST;SET k 1;EXEC",
		"MULTI;CLIENT TRACKING ON;EVAL return(redis.call('GET','k')) 0;EXEC;SET k 1",
	} {
		b := commandtest.New(t)
		got := pipelineOutput(t, b, b.Session(t, commandtest.AWriteSecret), "HELLO 3;"+pipeline)
		if !strings.HasSuffix(got, "+OK >2 $10 invalidate *1 $1 k") {
			t.Errorf("%s: got %q", pipeline, got)
		}
	}
}

func TestRefusedTransactionRestoresTheSession(t *testing.T) {
	b := commandtest.New(t)
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(1)})
	counters := regexp.MustCompile(`(age|idle|tot-cmds)=\d+|\$\d+`)
	for _, change := range []string{
		"SELECT 1", "HELLO 3", "SUBSCRIBE c", "CLIENT SETNAME a", "CLIENT SETINFO lib-name a", "CLIENT SETINFO lib-ver 1", "CLIENT CAPA redirect",
		"CLIENT NO-EVICT ON", "CLIENT NO-TOUCH ON", "CLIENT REPLY OFF", "CLIENT REPLY SKIP", "CLIENT TRACKING ON", "SCRIPT DEBUG YES",
		"AUTH " + commandtest.AReadSecret, "HELLO 2 AUTH default " + commandtest.AReadSecret,
	} {
		s := b.Session(t, commandtest.AWriteSecret)
		state := func() string {
			return counters.ReplaceAllString(pipelineOutput(t, b, s, "CLIENT INFO;EVAL return(1) 0"), "")
		}
		before := state()
		if got := pipelineOutput(t, b, s, "MULTI;"+change+";SET a 1;SET b 1;EXEC"); !strings.HasPrefix(got, "+OK -EXECABORT") {
			t.Errorf("%s: got %q", change, got)
		}
		if after := state(); after != before {
			t.Errorf("%s has changed the session from %q to %q", change, before, after)
		}
	}
}

// The keys that a namespace's last tracking client has read are forgotten when it turns tracking off.
func TestRefusedTransactionLeavesNoStaleCache(t *testing.T) {
	refused := "SUBSCRIBE " + strings.Repeat("c", pubsub.ChannelBytesMax+1)
	for _, other := range []string{"PING", "GET other"} {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		got := pipelineOutput(t, b, s, "HELLO 3;CLIENT TRACKING ON;GET k;MULTI;CLIENT TRACKING OFF;"+other+";"+refused+";EXEC;SET k 1")
		if !strings.Contains(got, "-EXECABORT") || !strings.Contains(got, "invalidate") {
			t.Errorf("with %s: got %q", other, got)
		}
	}
}

func TestUnconfirmedTransactionRestoresTheToken(t *testing.T) {
	b := replicated(t)
	s := b.Session(t, commandtest.AWriteSecret)
	before := b.Do(t, s, "ACL", "WHOAMI")
	defer endEpochOnce(t, b, tooFew{}).Wait()
	if got := pipelineOutput(t, b, s, "MULTI;SET k v;AUTH "+commandtest.AReadSecret+";EXEC"); !strings.HasPrefix(got, "+OK -MAYBE") {
		t.Fatalf("got %q", got)
	}
	if after := b.Do(t, s, "ACL", "WHOAMI"); after != before {
		t.Errorf("the user has changed from %q to %q", before, after)
	}
}
