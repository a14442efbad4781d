package command_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// The transcripts hold the replies of Redis with RedisJSON 8.10.
func TestJSONTranscripts(t *testing.T) {
	t.Parallel()
	runTranscripts(t, "testdata/transcriptjson", datatype.LimitsOf(1, 4), redisWithJSON)
}

func bulkReply(text string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(text), text) }

// These are the differences from Redis that docs/reference/json.md lists, and the forms that only Kvrocks has.
func TestJSONBeyondRedis(t *testing.T) {
	b := commandtest.New(t)
	expect(t, b, b.Session(t, commandtest.AWriteSecret),
		`JSON.SET k $ {"a":1.50,"b":1E2,"c":123456789012345678901234567890,"é":[1,2,3],"x~y":-0}`, "+OK",
		"JSON.NUMINCRBY k .b 1", bulkReply("101.0"), "JSON.GET k $.é[0,1:]", bulkReply("[1,2,3]"), "JSON.GET k .x~y", bulkReply("-0"),
		"JSON.DEL k $.é[0,0]", ":1", "JSON.DEBUG MEMORY k .é", ":5", "JSON.DEL k $.b", ":1",
		"JSON.GET k", bulkReply(`{"a":1.50,"c":123456789012345678901234567890,"é":[2,3],"x~y":-0}`),
		"JSON.GET k .x~y .a", bulkReply(`{".x~y":-0,".a":1.50}`),
		"COPY k copy", ":1", "JSON.GET copy .a", bulkReply("1.50"), "MEMORY USAGE copy", ":101",
		"JSON.INFO k", "*2\r\n"+bulkReply("storage_format")+bulkReply("json"), "JSON.INFO no", "-ERR could not",
		"JSON.GET k $.a[", "-Error occurred at position 4, expected",
		"JSON.SET k $ [[1],[]]", "+OK", "JSON.ARRINSERT k $[*] 1 0", "-ERR index out of bounds", "JSON.GET k", bulkReply("[[1],[]]"),
		"JSON.CLEAR k $..*", ":1", "JSON.SET k $ [1e5] FPHA FP16", "-value out of range for F16", `JSON.SET k $ [0.12345678,""] FPHA FP16`, "+OK",
		"JSON.GET k [0]", bulkReply("0.12345678"), "JSON.MSET new $ {} new $.t true", "+OK", "JSON.SET k $ true", "+OK", "JSON.TOGGLE k", bulkReply("false"))
}

func nestedArrays(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }

// Every bound has an error that names it, and the document stays as it was.
func TestJSONBounds(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	document := fmt.Sprintf(`{"deep":%s,"list":[%s0],"text":"%s"}`, nestedArrays(126), strings.Repeat("0,", 5000), strings.Repeat("a", 50_000))
	expect(t, b, s, "JSON.SET k $ "+document, "+OK")
	const deep, work, path = "limit is 127 nested", "-LIMIT JSON work", "16384 bytes and 128 levels"
	innermost := "$.deep" + strings.Repeat("[0]", 125)
	for _, c := range [][2]string{
		{"JSON.SET k $ " + nestedArrays(128), deep},
		{"JSON.SET k $.deep " + nestedArrays(127), deep},
		{"JSON.SET k $.new " + nestedArrays(127), deep},
		{`JSON.MERGE k $.list {"a":` + nestedArrays(126) + "}", deep},
		{"JSON.ARRAPPEND k " + innermost + " []", deep},
		{"JSON.ARRINSERT k " + innermost + " 0 1 {}", deep},
		{"JSON.MSET k $.text 1 k $.deep " + nestedArrays(127), deep},
		{"JSON.GET k $" + strings.Repeat(".a", 8192), path},
		{"JSON.GET k $[?" + strings.Repeat("(", 129) + "@" + strings.Repeat(")", 129) + "]", path},
		{"JSON.GET k $[?" + strings.Repeat("!", 129) + "@]", path},
		{"JSON.GET k $[?@==" + nestedArrays(5000) + "]", path},
		{"JSON.GET k $[?@=~$.text]", "the limit is 1024 bytes"},
		{"JSON.DEL k $..*..*..*..*..*..*..*", work},
		{"JSON.DEL k $..*..*..*..*..*..*..nosuch", work},
		{"JSON.CLEAR k $.list[?$.list[*]>@]", work},
		{`JSON.DEL k $[?@=~"[ab]{1000}[ab]{1000}b"]`, work},
		{`JSON.DEL k $[?@=~"(?i)[` + strings.Repeat(`B-\\x{1E942}`, 20) + `]"]`, work},
		{`JSON.DEL k $[?@=~"(?:x)(?sUi-m:[` + strings.Repeat(`B-\\x{1E942}`, 20) + `])"]`, work},
		{"JSON.SET k $ " + strings.Repeat(`{"a":0,"a":`, 127) + `"` + strings.Repeat("x", 1<<20) + `"` + strings.Repeat("}", 127), work},
		{"JSON.GET k INDENT " + strings.Repeat("x", 10_000) + " $.deep", work},
		{`JSON.SET k $.list[*] "` + strings.Repeat("x", 20_000) + `"`, work},
	} {
		if got := b.Do(t, s, strings.Fields(c[0])...); got[0] != '-' || !strings.Contains(got, c[1]) {
			t.Errorf("%.60s: got %.200q, want an error with %q", c[0], got, c[1])
		}
	}
	expect(t, b, s, "JSON.GET k", bulkReply(document), "JSON.ARRAPPEND k "+innermost+" 1", "*1\r\n:1", "JSON.SET k $ "+nestedArrays(127), "+OK")
}

// Ranges beyond ASCII are costly only in a case-insensitive pattern, and not in every pattern that has a group.
func TestJSONPatternWithGroups(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	expect(t, b, s, `JSON.SET k $ ["Zoë-Léa","R2"]`, "+OK")
	const word = "[A-Za-zÀ-ÖØ-öø-ÿ]+"
	path := `$[?@=~"^` + word + `(?: ` + word + `)*(?:-` + word + `)?$"]`
	if got, want := b.Do(t, s, "JSON.GET", "k", path), bulkReply(`["Zoë-Léa"]`); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestJSONSizeLimit(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	largest := `"` + strings.Repeat("x", jsondoc.BytesMax-2) + `"`
	const tooLarge = "-ERR the JSON document would be too large: its limit is 67108864 bytes"
	expect(t, b, b.Session(t, commandtest.AWriteSecret), "JSON.SET k $ ["+largest+"]", tooLarge, "JSON.SET k $ "+largest, "+OK",
		`JSON.STRAPPEND k "x"`, tooLarge, "JSON.STRLEN k", fmt.Sprint(":", jsondoc.BytesMax-2))
}

// A write to many matches stores far more than it sends.
func TestJSONNamespaceLimits(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	list, value := "["+strings.Repeat("1,", 99)+"1]", `"`+strings.Repeat("x", 100)+`"`
	expect(t, b, s, "JSON.SET k $ "+list, "+OK")
	for refusal, limits := range map[string]*atollpb.Limits{"-LIMIT bytes": {Bytes: hard(1500)}, "-LIMIT value bytes": {ValueBytes: hard(1500)}} {
		bound(t, b, limits)
		expect(t, b, s, "JSON.SET k $[*] "+value, refusal, "JSON.NUMMULTBY k $[*] 1.23456789012345", refusal,
			"JSON.MSET new $ "+list+" new $[*] "+value, refusal, "EXISTS new", ":0", "JSON.GET k", bulkReply(list),
			"JSON.SET k $[:2] "+value, "+OK", "JSON.SET k $[:2] 1", "+OK")
	}
	bound(t, b, &atollpb.Limits{Bytes: hard(1), ValueBytes: hard(10)})
	expect(t, b, s, "JSON.ARRPOP k", bulkReply("1"), "JSON.ARRTRIM k . 0 50", ":51", "JSON.DEL k $[0]", ":1", "JSON.CLEAR k", ":1")
}

func TestJSONMemoryBudget(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 4 << 20})
	s := b.Session(t, commandtest.AWriteSecret)
	document := "[" + strings.Repeat("1,", 999) + nestedArrays(100) + "]"
	expect(t, b, s, "JSON.SET k $ "+document, "+OK", `JSON.SET k $[*] "`+strings.Repeat("x", 10_000)+`"`, "-LIMIT memory",
		"JSON.GET k INDENT "+strings.Repeat("x", 1000), "-LIMIT memory", "JSON.TYPE k $..*..*..*", "-LIMIT memory",
		`JSON.GET k match("a","\\pL{900}1")`, "-LIMIT memory", "JSON.GET k", bulkReply(document))
}

func TestJSONOversizedReplyPopsNothing(t *testing.T) {
	b := commandtest.New(t)
	s, reader := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	reader.Out = family.NewReply(1 << 10)
	expect(t, b, s, `JSON.SET k $ ["`+strings.Repeat("x", 2<<10)+`"]`, "+OK")
	expect(t, b, reader, "JSON.ARRPOP k", "-LIMIT reply")
	expect(t, b, s, "JSON.ARRLEN k", ":1")
}

// The events are those of Redis, and have the class d. Exactly the commands that send one also fail a WATCH.
func TestJSONEvents(t *testing.T) {
	b := commandtest.New(t)
	notify(t, b, "Edn")
	l, s, watcher := listener(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	for _, step := range [][2]string{
		{`JSON.SET k $ {"l":[],"n":1,"s":"","b":true}`, "new k, json.set k"},
		{"JSON.SET k $.n 2 NX", ""},
		{"JSON.MSET k $.n 2 m $ 1 k $.n 3", "json.mset k, new m, json.mset m, json.mset k"},
		{"JSON.MERGE k $ {}", "json.merge k"},
		{"JSON.NUMINCRBY k $.n 1", "json.numincrby k"},
		{"JSON.NUMMULTBY k $.n 1", "json.nummultby k"},
		{"JSON.NUMPOWBY k $.n 1", "json.numpowby k"},
		{"JSON.NUMINCRBY k $.s 1", ""},
		{"JSON.TOGGLE k $.b", "json.toggle k"},
		{`JSON.STRAPPEND k $.s "x"`, "json.strappend k"},
		{"JSON.ARRPOP k $.l", ""},
		{"JSON.ARRAPPEND k $.l 1 2", "json.arrappend k"},
		{"JSON.ARRINSERT k $.l 0 1", "json.arrinsert k"},
		{"JSON.ARRPOP k $.l", "json.arrpop k"},
		{"JSON.ARRTRIM k $.l 0 0", "json.arrtrim k"},
		{"JSON.CLEAR k $.l", "json.clear k"},
		{"JSON.CLEAR k $.l", ""},
		{"JSON.FORGET k $.l", "json.del k"},
		{"JSON.DEL k $.l", ""},
		{"JSON.DEL k", "json.del k"},
	} {
		b.Do(t, watcher, "WATCH", "k")
		b.Do(t, s, strings.Fields(step[0])...)
		if got := strings.Join(eventsOf(l), ", "); got != step[1] {
			t.Errorf("%s: the events are %q, want %q", step[0], got, step[1])
		}
		if got := b.Pipeline(t, watcher, []string{"MULTI"}, []string{"EXEC"}); strings.HasSuffix(got, "*-1\r\n") != (step[1] != "") {
			t.Errorf("%s: a transaction that watches the key gets %q", step[0], got)
		}
	}
}

func TestJSONInvalidatesCaches(t *testing.T) {
	b := commandtest.New(t)
	s, cache := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret)
	expect(t, b, s, "JSON.MSET a $ 1 b $ 1", "+OK")
	expect(t, b, cache, "HELLO 3", "%", "CLIENT TRACKING ON", "+OK", "JSON.MGET a b $", "*2")
	expect(t, b, s, "JSON.NUMINCRBY b . 1", bulkReply("2"))
	if got := pushed(cache); !strings.HasSuffix(got, bulkReply("invalidate")+"*1\r\n"+bulkReply("b")) {
		t.Errorf("the caching client gets %q", got)
	}
}

// Random commands have the same outcome on a document in one row and on one in pieces. Afterwards the text is still in
// its stored form, and the counters are exact. A command that fails changes nothing.
func TestJSONLayoutsAgree(t *testing.T) {
	g := jsonGenerator{Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0))}
	inline, pieces := newMemoryServer(t, datatype.DefaultLimits), newMemoryServer(t, datatype.LimitsOf(1, 4))
	for range sizetest.Pick(t, 100, 2000) {
		lines := [][]string{{"JSON.MSET", "k", "$", g.object(4), "other", "$", g.object(3)}, {"JSON.GET", "k"}}
		for range 10 {
			lines = append(lines, g.command(), []string{"JSON.GET", "k"})
		}
		var before string
		for i := 0; i < len(lines); i += 2 {
			want, _ := inline.Do(lines[i : i+2]...)
			got, err := pieces.Do(lines[i : i+2]...)
			if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("%q: in pieces %v, %v, and in one row %v", lines[:i+1], got, err, want)
			}
			if err := jsondoc.Check([]byte(got[1].Text)); err != nil && got[1].Kind != '_' || got[0].Kind == '-' && got[1].Text != before {
				t.Fatalf("%q: the reply is %v, and the document %v (%v)", lines[:i+1], got[0], got[1], err)
			}
			before = got[1].Text
		}
		if err := datatypetest.Check(pieces.store(), commandtest.AID, 0); err != nil {
			t.Fatalf("%q: %v", lines, err)
		}
	}
}
