package searchcmd_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// manyDocs is more than one transaction of withManyDocs can delete.
const manyDocs = 5000

func withManyDocs(t *testing.T) (*commandtest.Bench, *command.Session) {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.Indexer = index.Indexer{}
	o.RunsBytes = 1 << 20
	b := commandtest.NewOverWithBudget(t, storetest.OpenWith(t, o), o.RunsBytes)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, exectest.CreateDocIndex, "+OK")
	for _, line := range exectest.Numbered(manyDocs, "HSET doc:# tags a") {
		exectest.Expect(t, b, s, line, ":1")
	}
	return b, s
}

func TestDropIndexInSteps(t *testing.T) {
	sizetest.MediumOrLong(t)
	b, s := withManyDocs(t)
	exectest.Expect(t, b, s, "MULTI", "+OK", "FT.DROPINDEX docs DD", "+QUEUED", "EXEC", "-", exectest.CountAll, exectest.TotalOf(manyDocs))
	exectest.Expect(t, b, s, "FT.CREATE empty PREFIX 1 x SCHEMA tags TAG", "+OK")
	monitor, _ := exectest.MonitorOf(t, b)
	exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(7)})
	got := b.Pipeline(t, s, exectest.Words("INCR n", "FT.DROPINDEX docs DD", "FT.DROP empty", "INCR n", "DBSIZE", "FT._LIST")...)
	if got != ":1\r\n+OK\r\n+OK\r\n:2\r\n:1\r\n*0\r\n" {
		t.Errorf("got %q", got)
	}
	if got := exectest.Pushed(monitor); strings.Count(got, "FT.DROPINDEX") != 1 {
		t.Errorf("MONITOR shows %q", got)
	}
}

// afterFirstStep calls f once, between two transactions, when some of the documents are gone.
func afterFirstStep(b *commandtest.Bench, f func()) {
	elapsed, called := b.Env.Elapsed, false
	b.Env.Elapsed = func() time.Duration {
		if !called && b.Node.Data.Usage(commandtest.AID).Keys < manyDocs {
			called = true
			f()
		}
		return elapsed()
	}
}

func TestDropIndexStaysWithItsIndex(t *testing.T) {
	sizetest.MediumOrLong(t)
	for change, want := range map[string]string{"FT.ALIASUPDATE live new": "+OK", "FT.DROPINDEX docs|FT.ALIASADD live new": "-MAYBE only some"} {
		b, s := withManyDocs(t)
		exectest.Expect(t, b, s, "FT.ALIASADD live docs", "+OK", "FT.CREATE new PREFIX 1 new: SCHEMA tags TAG", "+OK", "HSET new:1 tags a", ":1")
		other := b.Session(t, commandtest.AWriteSecret)
		afterFirstStep(b, func() { exectest.MustRun(t, b, other, strings.Split(change, "|")...) })
		exectest.Expect(t, b, s, "FT.DROPINDEX live DD", want, exectest.CountAll, exectest.NoDocIndex, "FT.SEARCH new * LIMIT 0 0", exectest.TotalOf(1))
	}
}

func TestInterruptedDropIndex(t *testing.T) {
	sizetest.MediumOrLong(t)
	for name, interrupt := range map[string]func(b *commandtest.Bench, on bool){
		"read-only": func(b *commandtest.Bench, on bool) {
			exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.ReadOnly = on })
		},
		"demoted": func(b *commandtest.Bench, on bool) { b.Node.SetReplica(on) },
		"loading": func(b *commandtest.Bench, on bool) { b.Node.SetLoading(on) },
	} {
		t.Run(name, func(t *testing.T) {
			b, s := withManyDocs(t)
			afterFirstStep(b, func() { interrupt(b, true) })
			exectest.Expect(t, b, s, "FT.DROPINDEX docs DD", "-MAYBE only some")
			interrupt(b, false)
			left := int(b.Node.Data.Usage(commandtest.AID).Keys)
			exectest.Expect(t, b, s, exectest.CountAll, exectest.TotalOf(left), "FT.DROPINDEX docs DD", "+OK", "DBSIZE", ":0")
		})
	}
}

func revokeWriteToken(t *testing.T, b *commandtest.Bench) {
	revision := b.Node.Views.Revision()
	b.InstallView(t, &atollpb.ViewFrame{FromRevision: revision, Revision: revision + 1, Last: true, RemovedTokens: []string{"t-a-rw"}})
}

func TestDropIndexStopsWhenItsTokenIsRevoked(t *testing.T) {
	sizetest.MediumOrLong(t)
	b, s := withManyDocs(t)
	afterFirstStep(b, func() { revokeWriteToken(t, b) })
	exectest.Expect(t, b, s, "FT.DROPINDEX docs DD", "-MAYBE only some", "DBSIZE", "-NOAUTH ")
	if b.Node.Data.Usage(commandtest.AID).Keys == 0 {
		t.Error("the command has continued with a revoked token")
	}
}

// A refusal would tell the replica that nothing was executed.
func TestForwardedDropIndexIsNotRefusedAfterAStep(t *testing.T) {
	sizetest.MediumOrLong(t)
	for name, interrupt := range map[string]func(*testing.T, *commandtest.Bench){
		"pause": func(t *testing.T, b *commandtest.Bench) {
			exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "CLIENT PAUSE 60000 WRITE", "+OK")
		},
		"revoked token": revokeWriteToken,
	} {
		t.Run(name, func(t *testing.T) {
			b, _ := withManyDocs(t)
			afterFirstStep(b, func() { interrupt(t, b) })
			from := command.ForwardOrigin{NamespaceID: commandtest.AID, TokenID: "t-a-rw", Proto: 2}
			got := command.NewForwarder(b.Executor).Execute(from, [][]byte{[]byte("FT.DROPINDEX"), []byte("docs"), []byte("DD")})
			if got.Refused != "" || !strings.HasPrefix(string(got.RESP), "-MAYBE only some") {
				t.Errorf("got %q, and the refusal %q", got.RESP, got.Refused)
			}
		})
	}
}

func TestDropIndexStopsAtAFailedCommit(t *testing.T) {
	sizetest.MediumOrLong(t)
	b, s := withManyDocs(t)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	b.Node.Data.SetCommitWaiter(exectest.StalledReplicas{Last: b.Node.Data.Applied().Index})
	exectest.Expect(t, b, s, "FT.DROPINDEX docs DD", "-MAYBE ")
	if left := b.Node.Data.Usage(commandtest.AID).Keys; left < manyDocs/2 {
		t.Errorf("only %d keys are left", left)
	}
}
