package scan_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/importertest"
)

func TestConsumersKeepActiveTimes(t *testing.T) {
	from := newRestorer(t)
	from.expect([][2]string{{"XGROUP CREATE x g $ MKSTREAM", "+OK"}, {"XGROUP CREATECONSUMER x g never", ":1"}})
	for _, refused := range [][]string{nil, {"DUMP"}} {
		c, err := importertest.Dial(t, from.b, commandtest.AWriteSecret, func([]string) bool { return false })
		if err != nil {
			t.Fatal(err)
		}
		to := newRestorer(t)
		to.read(importer.NewConn(without{c, refused}), "x")
		_ = c.Close()
		if got := to.b.Do(t, to.s, "XINFO", "CONSUMERS", "x", "g"); !strings.Contains(got, "inactive\r\n:-1\r\n") {
			t.Errorf("without %v: got %q", refused, got)
		}
	}
}
