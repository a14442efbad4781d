package searchcmd_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search/index"
)

// The replies in these transcripts are Atoll's own. FT.INFO, and the order of equal results, differ from Redis'.
func TestSearchTranscripts(t *testing.T) {
	for name, limits := range map[string]datatype.Limits{"packed": datatype.DefaultLimits, "spread": datatype.LimitsOf(1, 4)} {
		t.Run(name, func(t *testing.T) {
			compare.ExactTranscripts(t, "testdata/transcriptsearch", func(t *testing.T) compare.Conn { return exectest.NewFrozenServer(t, limits) })
		})
	}
}

func TestDropIndexNotifiesOfDeletedKeys(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "Eg")
	events, s, watcher := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "FT.CREATE i PREFIX 1 p: SCHEMA t TAG", "+OK", "HSET p:1 t a", ":1", "HSET p:2 t a", ":1", "HSET q t a", ":1")
	exectest.Expect(t, b, watcher, "WATCH p:2", "+OK", "MULTI", "+OK")
	exectest.Expect(t, b, s, "FT.DROPINDEX i DD", "+OK", "DBSIZE", ":1")
	exectest.Expect(t, b, watcher, "EXEC", "*-1")
	if got, want := exectest.EventsOf(events), []string{"del p:1", "del p:2"}; !slices.Equal(got, want) {
		t.Errorf("got the events %q, want %q", got, want)
	}
}

func TestIndexInfoNamesFailedKey(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "FT.CREATE i SCHEMA n NUMERIC", "+OK", "HSET good n 1", ":1", "HSET bad n many", ":1")
	got := b.Do(t, s, "FT.INFO", "i")
	for _, want := range []string{"num_docs\r\n:1\r\n", "hash_indexing_failures\r\n:1\r\n", "last indexing error key\r\n$3\r\nbad\r\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

func TestAliasStaysIfItsNewIndexIsFull(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "FT.CREATE old SCHEMA t TAG", "+OK", "FT.CREATE full SCHEMA t TAG", "+OK", "FT.ALIASADD live old", "+OK")
	for i := range index.AliasesMax {
		exectest.Expect(t, b, s, fmt.Sprintf("FT.ALIASADD %d full", i), "+OK")
	}
	exectest.Expect(t, b, s, "FT.ALIASUPDATE live full", "-An index may have at most 64 aliases", "FT.ALIASLIST old", "*1\r\n$4\r\nlive",
		"FT.ALIASADD "+strings.Repeat("x", 1025)+" old", "-Bad arguments for index: a name is limited to 1024 bytes")
}
