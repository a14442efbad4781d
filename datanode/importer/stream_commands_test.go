package importer

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// The stream commands that Redis 8 replicates are applied or reported, also in the forms that no client may send.
func TestStreamCommandsOfRedis8(t *testing.T) {
	var log []byte
	for _, line := range []string{
		"SELECT 0",
		"XADD s IDMP p LIMIT 1-0 LIMIT IDMP",
		"XADD s IDMP p LIMIT * f duplicate",
		"XADD s NOMKSTREAM idmpauto p MAXLEN = 5 LIMIT 100 2-0 f v",
		"XADD s IDMPAUTO p MAXLEN ~ 0 * f duplicate",
		"XADD s LIMIT 100 ACKED MINID = 1-0 3-0 f v",
		"XADD s 4-0 f v",
		"XCFGSET s IDMP-DURATION 10",
		"XIDMPRECORD s p i 3-0",
		"XGROUP CREATE s g 0 ENTRIESREAD -1",
		"XNACK s g FAIL IDS 3 2-0 3-0 4-0 RETRYCOUNT 2 FORCE",
		"XACKDEL s g IDS 1 3-0",
		"XDELEX s DELREF IDS 1 2-0",
		"XTRIM s MAXLEN = 2 LIMIT 100 DELREF",
	} {
		log = respclient.AppendCommand(log, strings.Fields(line)...)
	}
	path := filepath.Join(t.TempDir(), "appendonly.aof")
	if err := os.WriteFile(path, log, 0o600); err != nil {
		t.Fatal(err)
	}
	n := &node{tb: t, bench: commandtest.New(t)}
	f := &File{Path: path, ValueMax: 1 << 20, Log: slog.New(slog.DiscardHandler)}
	f.Routes.Targets = []*Target{n.target("file")}
	if err := f.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := n.bench.Pipeline(t, n.bench.Session(t, commandtest.AWriteSecret), []string{"XRANGE", "s", "-", "+"}, []string{"XPENDING", "s", "g"})
	const want = "*2 *2 $3 1-0 *2 $5 LIMIT $4 IDMP *2 $3 4-0 *2 $1 f $1 v *4 :1 $3 4-0 $3 4-0 *1 *2 $8 released $1 1 "
	if got = strings.ReplaceAll(got, "\r\n", " "); got != want {
		t.Errorf("the stream is %q, want %q", got, want)
	}
	const report = "[{0 idempotency ids of a stream 3 [s]} {0 settings of a stream for idempotent producers 1 [s]} " +
		"{1 stream whose entries released by XNACK get a consumer 1 [s]}]"
	if got := fmt.Sprint(ReportOf(f.Routes.Targets)); got != report {
		t.Errorf("the report is %s, want %s", got, report)
	}
}
