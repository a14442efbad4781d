package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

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
