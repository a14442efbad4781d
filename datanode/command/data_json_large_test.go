package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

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
	expect(t, b, s, fmt.Sprintf(`JSON.SET k $ {"book":%s,"even":%s,"tags":%s,"expensive":10,"open":true}`, books, even, tags), "+OK")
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
	expect(t, b, s, `JSON.MSET a $ {"l":[1,2],"x":1} b $ {"l":[1,2],"x":2}`, "+OK", "JSON.MGET a b $.l[?@==$.x]", "*2\r\n"+bulkReply("[1]")+bulkReply("[2]"))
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
			expect(t, b, s, fmt.Sprintf(`JSON.SET %d $ {"text":"%s","n":%d}`, i, strings.Repeat("x", size), i), "+OK")
			keys, want = fmt.Sprint(keys, " ", i), want+bulkReply(fmt.Sprint(i))
		}
		expect(t, b, s, "JSON.MGET"+keys+" .n", want, "JSON.MGET"+keys+` $[?@==concat($.text,"y")]`, fmt.Sprint("*", n, "\r\n", bulkReply("[]")),
			"JSON.MSET"+strings.Repeat(" 0 $.n 7", 2*n), "+OK", "JSON.GET 0 .n", bulkReply("7"))
		// A transaction still sees its own writes, and can go on to change what it has read.
		expect(t, b, s, "MULTI", "+OK", "JSON.SET 0 $.n 8", "+QUEUED", "JSON.MGET 0 1 0 1 .n", "+QUEUED", "JSON.NUMINCRBY 1 .n 1", "+QUEUED",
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
		if expect(t, b, s, "JSON.SET k $ "+document, "+OK"); want == overflow {
			expect(t, b, s, line, overflow, "JSON.GET k", bulkReply(document))
		} else {
			expect(t, b, s, line, bulkReply(want), "JSON.GET k "+c[2], bulkReply(want))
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
		expect(t, b, s, "JSON.SET a $ "+document, "+OK", "JSON.MSET a $.x {} a "+path+" 5 a $.u 7", "$-1", "JSON.GET a", bulkReply(`{"x":{},"u":7}`))
	}
	expect(t, b, s, "JSON.SET a $ "+document, "+OK", "JSON.MSET a $.x {} a $.x.z[2] 5", "-ERR array index out of range",
		"JSON.MSET a $.x {} a $..y 5", "-Err wrong static path", "JSON.MSET new $ [] new $[0] 5", "-ERR array index out of range", "JSON.GET a", bulkReply(document))
}
