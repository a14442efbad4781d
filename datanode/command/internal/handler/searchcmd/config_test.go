package searchcmd_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

const (
	getDialect = "FT.CONFIG GET DEFAULT_DIALECT"
	dialectIs  = "*1\r\n*2\r\n+DEFAULT_DIALECT\r\n$1\r\n"
)

func TestSearchSettingsBelongToTheTenant(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "FT.CONFIG SET default_dialect 2", "+OK", "FLUSHALL", "+OK", "FUNCTION FLUSH", "+OK", "FUNCTION LIST", "*0",
		"FUNCTION DELETE FT.CONFIG", "-ERR Library not found", "DBSIZE", ":0")
	exectest.Expect(t, b, b.Session(t, commandtest.AReadSecret), getDialect, dialectIs+"2", "FT.CONFIG SET DEFAULT_DIALECT 3", "-NOPERM")
	exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), getDialect, dialectIs+"1")

	b, s, _ = exectest.WithRules(t, "~own:*")
	exectest.Expect(t, b, s, "FT.CONFIG SET DEFAULT_DIALECT 2", "-NOPERM", getDialect, dialectIs+"1")
}

func TestDefaultsOfQueries(t *testing.T) {
	b, s := exectest.WithDocIndex(t)
	exectest.WriteDocs(t, b, s, 12, 1)
	const needsDialect2 = " @tags:{$t} PARAMS 2 t 0 NOCONTENT"
	exectest.Expect(t, b, s, "FT.CREATE own DEFAULT_DIALECT 2 NO_DEFAULT_LIMIT SCHEMA tags TAG", "+OK",
		"FT.SEARCH docs"+needsDialect2, "-Syntax error", "FT.SEARCH own"+needsDialect2, "*13", "FT.SEARCH own"+needsDialect2+" DIALECT 1", "-Syntax error",
		"FT.CONFIG SET DEFAULT_DIALECT 2", "+OK", "FT.SEARCH docs"+needsDialect2, "*11",
		"FT.CONFIG SET MAXSEARCHRESULTS 5", "+OK", "FT.SEARCH docs * NOCONTENT", "*6", "FT.SEARCH docs * LIMIT 0 6", "-LIMIT exceeds maximum of 5",
		"FT.SEARCH own *", "-The query has 12 results", "FT.CONFIG SET MAXSEARCHRESULTS -1", "+OK", "FT.SEARCH own * NOCONTENT", "*13",
		"FT.CONFIG SET MAXAGGREGATERESULTS 5", "+OK", "FT.AGGREGATE docs * LIMIT 0 6", "-LIMIT exceeds maximum of 5",
		"FT.CONFIG SET TIMEOUT 60001", "-Value is outside acceptable bounds: TIMEOUT must be an integer from 0 to 60000",
		"FT.CONFIG SET DEFAULT_DIALECT two", "-Value is outside", "FT.CONFIG SET ON_TIMEOUT return", "-Changing ON_TIMEOUT is not supported")
}

func TestConfiguredTimeLimit(t *testing.T) {
	b, s := exectest.SlowSearchNode(t, 10*time.Millisecond, nil)
	exectest.Expect(t, b, s, "FT.CONFIG SET TIMEOUT 15", "+OK", exectest.LongQuery, "-Timeout limit was reached", exectest.LongQuery+" TIMEOUT 0", exectest.TotalOf(150))
}

// While older nodes may run, nothing new is stored, and an index keeps their rules afterwards.
func TestSearchInFormat4(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetFormat(t, b, 4)
	for _, line := range []string{
		"FT.CONFIG SET TIMEOUT 5", "FT.CREATE i LANGUAGE chinese SCHEMA f TEXT", "FT.CREATE i LANGUAGE greek SCHEMA f TEXT",
		"FT.CREATE i DEFAULT_DIALECT 2 SCHEMA f TEXT", "FT.CREATE i NO_DEFAULT_LIMIT SCHEMA f TEXT",
	} {
		if got := b.Do(t, s, strings.Fields(line)...); !strings.Contains(got, "until every node") {
			t.Errorf("%s: got %q", line, got)
		}
	}
	const definition = " FILTER @a==1||@b==1 LANGUAGE_FIELD l SCHEMA f TEXT"
	exectest.Expect(t, b, s, "FT.CONFIG SET DEFAULT_DIALECT 1", "+OK", "FT.CREATE old"+definition, "+OK")
	exectest.SetFormat(t, b, 5)
	exectest.Expect(t, b, s, "FT.CREATE new"+definition, "+OK", "FT.ALTER old SCHEMA ADD n NUMERIC", "+OK",
		"HSET 1 a 1 l chinese f 北京大学", ":3", "HSET 2 b 1 l chinese f 北京大学", ":3",
		"FT.SEARCH old 北京大学 LIMIT 0 0", exectest.TotalOf(1), "FT.SEARCH old 北京 LIMIT 0 0", exectest.TotalOf(0), "FT.SEARCH new 北京 LIMIT 0 0", exectest.TotalOf(2),
		"FT.ADD old 3 0.5 FIELDS a 1", "-The index has index_format 4", "FT.ADD old 3 1 FIELDS a 1", "+OK")
}
