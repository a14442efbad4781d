package family_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func bulkReply(text string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(text), text) }

// These are the differences from Redis, of which docs/reference/json.md lists the main ones, and the forms that only Kvrocks has.
func TestJSONBeyondRedis(t *testing.T) {
	b := commandtest.New(t)
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret),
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
	exectest.Expect(t, b, s, "JSON.SET k $ "+document, "+OK")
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
	exectest.Expect(t, b, s, "JSON.GET k", bulkReply(document), "JSON.ARRAPPEND k "+innermost+" 1", "*1\r\n:1", "JSON.SET k $ "+nestedArrays(127), "+OK")
}

// Ranges beyond ASCII are costly only in a case-insensitive pattern, and not in every pattern that has a group.
func TestJSONPatternWithGroups(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, `JSON.SET k $ ["Zoë-Léa","R2"]`, "+OK")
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
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "JSON.SET k $ ["+largest+"]", tooLarge, "JSON.SET k $ "+largest, "+OK",
		`JSON.STRAPPEND k "x"`, tooLarge, "JSON.STRLEN k", fmt.Sprint(":", jsondoc.BytesMax-2))
}

// A write to many matches stores far more than it sends.
func TestJSONNamespaceLimits(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	list, value := "["+strings.Repeat("1,", 99)+"1]", `"`+strings.Repeat("x", 100)+`"`
	exectest.Expect(t, b, s, "JSON.SET k $ "+list, "+OK")
	for refusal, limits := range map[string]*atollpb.Limits{"-LIMIT bytes": {Bytes: exectest.HardLimit(1500)}, "-LIMIT value bytes": {ValueBytes: exectest.HardLimit(1500)}} {
		exectest.SetLimits(t, b, limits)
		exectest.Expect(t, b, s, "JSON.SET k $[*] "+value, refusal, "JSON.NUMMULTBY k $[*] 1.23456789012345", refusal,
			"JSON.MSET new $ "+list+" new $[*] "+value, refusal, "EXISTS new", ":0", "JSON.GET k", bulkReply(list),
			"JSON.SET k $[:2] "+value, "+OK", "JSON.SET k $[:2] 1", "+OK")
	}
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1), ValueBytes: exectest.HardLimit(10)})
	exectest.Expect(t, b, s, "JSON.ARRPOP k", bulkReply("1"), "JSON.ARRTRIM k . 0 50", ":51", "JSON.DEL k $[0]", ":1", "JSON.CLEAR k", ":1")
}

func TestJSONMemoryBudget(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 4 << 20})
	s := b.Session(t, commandtest.AWriteSecret)
	document := "[" + strings.Repeat("1,", 999) + nestedArrays(100) + "]"
	exectest.Expect(t, b, s, "JSON.SET k $ "+document, "+OK", `JSON.SET k $[*] "`+strings.Repeat("x", 10_000)+`"`, "-LIMIT memory",
		"JSON.GET k INDENT "+strings.Repeat("x", 1000), "-LIMIT memory", "JSON.TYPE k $..*..*..*", "-LIMIT memory",
		`JSON.GET k match("a","\\pL{900}1")`, "-LIMIT memory", "JSON.GET k", bulkReply(document))
}

func TestJSONOversizedReplyPopsNothing(t *testing.T) {
	b := commandtest.New(t)
	s, reader := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	reader.Out = family.NewReply(1 << 10)
	exectest.Expect(t, b, s, `JSON.SET k $ ["`+strings.Repeat("x", 2<<10)+`"]`, "+OK")
	exectest.Expect(t, b, reader, "JSON.ARRPOP k", "-LIMIT reply")
	exectest.Expect(t, b, s, "JSON.ARRLEN k", ":1")
}

// The events are those of Redis, and have the class d. Exactly the commands that send one also fail a WATCH.
func TestJSONEvents(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "Edn")
	l, s, watcher := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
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
		if got := strings.Join(exectest.EventsOf(l), ", "); got != step[1] {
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
	exectest.Expect(t, b, s, "JSON.MSET a $ 1 b $ 1", "+OK")
	exectest.Expect(t, b, cache, "HELLO 3", "%", "CLIENT TRACKING ON", "+OK", "JSON.MGET a b $", "*2")
	exectest.Expect(t, b, s, "JSON.NUMINCRBY b . 1", bulkReply("2"))
	if got := exectest.Pushed(cache); !strings.HasSuffix(got, bulkReply("invalidate")+"*1\r\n"+bulkReply("b")) {
		t.Errorf("the caching client gets %q", got)
	}
}

// jsonArray returns an array of n elements.
func jsonArray(n int, element func(i int) string) string {
	elements := make([]string, n)
	for i := range elements {
		elements[i] = element(i)
	}
	return "[" + strings.Join(elements, ",") + "]"
}

// Ordinary filters stay within the limit on work, which is linear in the size of the document.
func TestJSONFiltersTakeLinearWork(t *testing.T) {
	sizetest.MediumOrLong(t)
	const n = 10_000
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	books := jsonArray(n, func(i int) string {
		return fmt.Sprintf(`{"price":%d,"tags":["t%d"],"mail":"first.last%d@mail.example.org"}`, i, i, i)
	})
	even := jsonArray(n/2, func(i int) string { return fmt.Sprint(2*i, ".0") })
	tags := jsonArray(n/4, func(i int) string { return fmt.Sprintf(`"t%d"`, 4*i) })
	exectest.Expect(t, b, s, fmt.Sprintf(`JSON.SET k $ {"book":%s,"even":%s,"tags":%s,"expensive":10,"open":true}`, books, even, tags), "+OK")
	const label = `[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?`
	for filter, want := range map[string]int{
		"@.price<$.expensive":                                   10,
		"$.open && @.price < 2 * $.expensive + 1":               21,
		"!$.closed && $..expensive > @.price":                   10,
		"@.price > $.book[*].price.avg()":                       n / 2,
		"@.tags[?@ == $.tags[-1]]":                              1,
		"@.price == $.book[?@.price > $.expensive].price.min()": 1,
		"@.price in $.even":                                     n / 2,
		"@.price nin $.even[*]":                                 n / 2,
		"@.price == $.even[*]":                                  n / 2,
		"$.even[*] != @.price":                                  n / 2,
		"@.tags anyof $.tags":                                   n / 4,
		"@.tags subsetof $.tags":                                n / 4,
		"$.tags anyof @.tags":                                   n / 4,
		"$.even.index(@.price) == 8":                            1,
		"@.price in " + jsonArray(2000, func(i int) string { return fmt.Sprint(i) }): 2000,
		`@.mail =~ "^[\\w.%+-]{1,64}@[\\w.-]{1,253}\\.[a-z]{2,63}$"`:                 n,
		`@.mail =~ "(?i)[a-z0-9._%+-]{1,64}@[a-z0-9.-]{1,253}\\.[a-z]{2,63}"`:        n,
		`match(@.mail, "[\\w.+-]+@` + label + `(?:\\.` + label + `)*")`:              n,
	} {
		if got := b.Do(t, s, "JSON.GET", "k", "count($.book[?("+filter+")])"); got != bulkReply(fmt.Sprint("[", want, "]")) {
			t.Errorf("%.80s: got %.60q, want %d", filter, got, want)
		}
	}
	// Each document has its own root.
	exectest.Expect(t, b, s, `JSON.MSET a $ {"l":[1,2],"x":1} b $ {"l":[1,2],"x":2}`, "+OK", "JSON.MGET a b $.l[?@==$.x]", "*2\r\n"+bulkReply("[1]")+bulkReply("[2]"))
}

// A command is charged for the documents that it needs at one time, and not for all that it has seen.
func TestJSONReleasesDocuments(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, size := range []int{40 << 10, 500 << 10, 2 << 20} { // In the transaction's arena, in one large row, and in pieces.
		b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 16 << 20})
		s := b.Session(t, commandtest.AWriteSecret)
		n := (20 << 20) / size
		keys, want := "", fmt.Sprint("*", n, "\r\n")
		for i := range n {
			exectest.Expect(t, b, s, fmt.Sprintf(`JSON.SET %d $ {"text":"%s","n":%d}`, i, strings.Repeat("x", size), i), "+OK")
			keys, want = fmt.Sprint(keys, " ", i), want+bulkReply(fmt.Sprint(i))
		}
		exectest.Expect(t, b, s, "JSON.MGET"+keys+" .n", want, "JSON.MGET"+keys+` $[?@==concat($.text,"y")]`, fmt.Sprint("*", n, "\r\n", bulkReply("[]")),
			"JSON.MSET"+strings.Repeat(" 0 $.n 7", 2*n), "+OK", "JSON.GET 0 .n", bulkReply("7"))
		// A transaction still sees its own writes, and can go on to change what it has read.
		exectest.Expect(t, b, s, "MULTI", "+OK", "JSON.SET 0 $.n 8", "+QUEUED", "JSON.MGET 0 1 0 1 .n", "+QUEUED", "JSON.NUMINCRBY 1 .n 1", "+QUEUED",
			"EXEC", "*3\r\n+OK\r\n*4\r\n"+strings.Repeat(bulkReply("8")+bulkReply("1"), 2)+bulkReply("2"), "JSON.MGET 0 1 .n", "*2\r\n"+bulkReply("8")+bulkReply("2"))
	}
}

func TestJSONUnsignedArithmetic(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const overflow = "-ERR numeric overflow"
	for _, c := range [][5]string{
		{"[9223372036854775808]", "NUMINCRBY", "[0]", "1", "9223372036854775809"},
		{"[9223372036854775808]", "NUMINCRBY", "[0]", "-1", "9223372036854775807"},
		{"[9223372036854775807]", "NUMINCRBY", "[0]", "1", "9223372036854775808"},
		{"[-1]", "NUMINCRBY", "[0]", "18446744073709551615", "18446744073709551614"},
		{"[9223372036854775807]", "NUMMULTBY", "[0]", "2", "18446744073709551614"},
		{"[9223372036854775808]", "NUMMULTBY", "[0]", "-1", "-9223372036854775808"},
		{"[3]", "NUMPOWBY", "[0]", "40", "12157665459056928801"},
		{"[9223372036854775809]", "NUMPOWBY", "[0]", "1", "9223372036854775809"},
		{`{"n":9223372036854775808}`, "NUMINCRBY", ".n", "1", "9.223372036854776e18"},
		{"[9223372036854775808]", "NUMINCRBY", "[0]", "1.0", "9.223372036854776e18"},
		{"[18446744073709551616]", "NUMINCRBY", "[0]", "1", "1.8446744073709552e19"},
		{"[18446744073709551615]", "NUMINCRBY", "[0]", "1", overflow},
		{"[-9223372036854775808]", "NUMINCRBY", "[0]", "-1", overflow},
		{"[2]", "NUMPOWBY", "[0]", "4000000000", overflow},
		{"[2]", "NUMPOWBY", "[0]", "-1", overflow},
		{`{"n":9223372036854775807}`, "NUMINCRBY", ".n", "1", overflow},
	} {
		document, line, want := c[0], fmt.Sprintf("JSON.%s k %s %s", c[1], c[2], c[3]), c[4]
		if exectest.Expect(t, b, s, "JSON.SET k $ "+document, "+OK"); want == overflow {
			exectest.Expect(t, b, s, line, overflow, "JSON.GET k", bulkReply(document))
		} else {
			exectest.Expect(t, b, s, line, bulkReply(want), "JSON.GET k "+c[2], bulkReply(want))
		}
	}
}

// A write whose target an earlier write of the same JSON.MSET has removed is skipped. A path that never had a match is
// still an error.
func TestJSONMSetSkipsRemovedTargets(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const document = `{"x":{"z":[1,2]}}`
	for _, path := range []string{"$.x.z[1]", "$.x.z[*]", "$..z"} {
		exectest.Expect(t, b, s, "JSON.SET a $ "+document, "+OK", "JSON.MSET a $.x {} a "+path+" 5 a $.u 7", "$-1", "JSON.GET a", bulkReply(`{"x":{},"u":7}`))
	}
	exectest.Expect(t, b, s, "JSON.SET a $ "+document, "+OK", "JSON.MSET a $.x {} a $.x.z[2] 5", "-ERR array index out of range",
		"JSON.MSET a $.x {} a $..y 5", "-Err wrong static path", "JSON.MSET new $ [] new $[0] 5", "-ERR array index out of range", "JSON.GET a", bulkReply(document))
}
