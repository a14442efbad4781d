package command_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// everythingIsSlow makes the slow log record every command, and returns the admin session that changed the setting.
func everythingIsSlow(t *testing.T, b *commandtest.Bench) *command.Session {
	t.Helper()
	admin := b.Session(t, commandtest.AdminSecret)
	if got := b.Do(t, admin, "CONFIG", "SET", "slowlog-log-slower-than", "0"); got != "+OK\r\n" {
		t.Fatalf("CONFIG SET answered %q", got)
	}
	return admin
}

// ticking advances the elapsed-time clock by step on every read.
func ticking(b *commandtest.Bench, step time.Duration) {
	at := time.Duration(0)
	b.Env.Elapsed = func() time.Duration {
		at += step
		return at
	}
}

func TestRoleAndMemoryOfATenant(t *testing.T) {
	b := commandtest.New(t)
	s, admin := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AdminSecret)
	b.Do(t, s, "SET", "k", strings.Repeat("v", 1000))
	exectest.Play(t, b, s, []exectest.Exchange{
		{"ROLE", "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"}, {"MEMORY USAGE k", ":1033\r\n"}, {"MEMORY USAGE k SAMPLES 0", ":1033\r\n"},
		{"MEMORY PURGE", "-ERR admin permission…"}, {"MEMORY DOCTOR", "$…"}, {"MEMORY STATS", "*28\r\n$14\r\npeak.allocated\r\n…"},
	})
	exectest.Play(t, b, admin, []exectest.Exchange{{"MEMORY PURGE", "+OK\r\n"}, {"MEMORY MALLOC-STATS", "$…"}, {"DEBUG SLEEP 0.001", "+OK\r\n"},
		{"DEBUG SLEEP 3601", "-ERR the number of seconds to sleep must be between 0 and 3600\r\n"}, {"DEBUG SLEEP nan", "-ERR the number of seconds…"}, {"DEBUG OBJECT k", "-ERR DEBUG is not supported…"},
		{"SHUTDOWN", "-ERR SHUTDOWN is not available…"}, {"BGREWRITEAOF", "-ERR BGREWRITEAOF is not supported…"}, {"LASTSAVE", ":…"}})
	b.Node.SetReplica(true)
	exectest.Play(t, b, s, []exectest.Exchange{{"ROLE", "*5\r\n$5\r\nslave\r\n$9\r\n127.0.0.1\r\n:6379\r\n$7\r\nconnect\r\n:-1\r\n"}})
}

// Clients find JSON, Bloom filters, time series and search in the places where Redis 8 lists its modules.
func TestModulesAreListed(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AReadSecret)
	const rest = "$3\r\nver\r\n:81000\r\n$4\r\npath\r\n$0\r\n\r\n$4\r\nargs\r\n*0\r\n"
	modules := map[string]bool{"bf": true, "ReJSON": true, "search": true}
	for _, m := range keytype.Modules() {
		modules[m.Name] = true
	}
	for _, c := range []struct{ command, has, lacks string }{
		{"MODULE LIST", fmt.Sprint("*", len(modules)) + "\r\n*8\r\n$4\r\nname\r\n$2\r\nbf\r\n" + rest + "*8\r\n$4\r\nname\r\n$6\r\nReJSON\r\n" + rest, "vectorset"},
		{"MODULE LIST", "$6\r\nsearch\r\n" + rest, "vectorset"},
		{"INFO modules", "module:name=ReJSON,ver=81000,", "vectorset"},
		{"INFO modules", "module:name=timeseries,ver=81000,", "vectorset"},
		{"INFO modules", "module:name=search,ver=81000,", "vectorset"},
		{"COMMAND LIST FILTERBY MODULE ReJSON", "json.get", "bf.add"},
		{"COMMAND LIST FILTERBY MODULE bf", "bf.add", "json.get"},
		{"COMMAND LIST FILTERBY MODULE search", "ft.search", "json.get"},
		{"COMMAND LIST FILTERBY MODULE bf", "tdigest.add", "ts.add"},
		{"COMMAND LIST FILTERBY MODULE timeseries", "ts.add", "json.get"},
		{"COMMAND LIST FILTERBY MODULE vectorset", "*0\r\n", "json.get"},
	} {
		if got := b.Do(t, s, strings.Fields(c.command)...); !strings.Contains(got, c.has) || strings.Contains(got, c.lacks) {
			t.Errorf("%s: got %q, want %q and not %q", c.command, got, c.has, c.lacks)
		}
	}
}
