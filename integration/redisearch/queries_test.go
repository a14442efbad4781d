package redisearch

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var rediSearchQueries = flag.Int("redisearch.queries", 2000, "queries that TestSearchAsRediSearch compares in each dialect")

// TestSearchAsRediSearch sends the same documents and generated queries to Atoll and to RediSearch. It compares the keys that they
// find, and with SORTBY also their order.
func TestSearchAsRediSearch(t *testing.T) {
	t.Parallel()
	peer, err := cluster.DialRaw(cluster.StartRediSearch(t))
	cluster.Must(t, err)
	defer peer.Close()
	atoll, err := cluster.DialRaw(cluster.StartServer(t).RESPAddr)
	cluster.Must(t, err)
	defer atoll.Close()
	differences, refused := 0, 0
	compare := func(args []string) []string {
		got, want := comparableSearchReply(t, atoll, args), comparableSearchReply(t, peer, args)
		if strings.HasPrefix(want[0], "-Syntax error") { // In dialect 2, RediSearch can't parse unions such as a|b|@field:c.
			refused++
		} else if !slices.Equal(got, want) {
			t.Errorf("%q differs: only Atoll has %s, and only RediSearch %s", args, without(got, want), without(want, got))
			if differences++; differences == 20 {
				t.FailNow()
			}
		}
		return want
	}
	g := queryGrammar{rand.New(rand.NewPCG(seedtest.Seed(t), 0))}
	compare(strings.Fields("FT.CREATE i SCHEMA title TEXT WEIGHT 2 body TEXT color TAG size NUMERIC place GEO rank NUMERIC SORTABLE name TAG"))
	for i, rank := range g.Perm(200) {
		args := []string{"HSET", fmt.Sprint("doc:", i), "rank", strconv.Itoa(rank), "name", fmt.Sprint("n", rank)}
		for _, field := range []string{"title", "body", "color", "size", "place"} {
			if g.IntN(8) > 0 {
				args = append(args, field, g.expand("<"+field+">", 0))
			}
		}
		compare(args)
	}
	// RediSearch 2.6 misses a document for -@title:x if it is the last one with x, and has it in another field.
	all := strings.Join(queryRules["word"], " ")
	compare([]string{"HSET", "last", "title", all, "body", all, "rank", "-1", "name", "last"})
	for _, dialect := range []string{"1", "2"} {
		found := 0
		for range *rediSearchQueries {
			text, options, _ := strings.Cut(g.expand("<request"+dialect+">", 0), "#")
			if strings.Contains(text, "- ") && strings.Contains(text, "|") && strings.Contains(options, "FILTER") {
				options = "" // With a filter, RediSearch 2.6 misses some of the matches that it otherwise finds for (-a b)|c.
			}
			args := []string{"FT.SEARCH", "i", text, "NOCONTENT", "LIMIT", "0", "1000", "DIALECT", dialect}
			if len(compare(append(args, strings.Fields(options)...))) > 1 {
				found++
			}
		}
		t.Logf("dialect %s: %d of %d queries found documents", dialect, found, *rediSearchQueries)
	}
	if t.Logf("RediSearch refused %d queries", refused); refused > *rediSearchQueries/20 {
		t.Error("too few queries were compared")
	}
}

func comparableSearchReply(t *testing.T, c *cluster.RawClient, args []string) []string {
	reply, err := c.Do(args...)
	cluster.Must(t, err)
	if !slices.Contains(args, "SORTBY") {
		slices.Sort(reply)
	}
	return reply
}

func without(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(others, s) })
}

// queryGrammar generates documents and queries from queryRules.
type queryGrammar struct{ *rand.Rand }

// queryRules has the alternatives of each <symbol>, of which the first isn't recursive. A request's options follow a #.
//
// The rules for phrases and distances avoid three faults of RediSearch. It lets one occurrence stand for a repeated word, it misses
// some positions of a union (and so of stems and patterns), and it uses positions from fields other than the wanted ones. Its
// fuzzy terms also match stems, and in dialect 1 it takes a | after a closing brace for part of the list of tags.
var queryRules = map[string][]string{
	"word": strings.Fields(`run runs running runner Apple apples apply city cities red reed green grey blue glue
		jump jumped house houses mouse e\-mail snake_case 42`),
	"title": {"<word>", "<word> <word>", "<word> of the <title>"},
	"body":  {"<word> <word>", "<word> <body>", "<word>, <word> <body>", "<word>-<word>. <body>"},
	"color": {"red", "Green", "grey", "dark red", "e-mail", "<color>, <color>", "<color>,<color>"},
	"size":  {"0", "1", "2", "3", "2.5", "-1", "-7.25", "10", "1e3"},
	"digit": strings.Fields("0 1 2 3 4 5 6 7 8 9"),
	"place": {"13.<digit><digit>,52.<digit><digit>"},

	"pattern": strings.Fields("ru* app* gre* ci* *ed *ouse *lue *un* *pp* *ee* r* zz*"),
	"term":    {"<word>", "<word>", "<word>", "absent", "<pattern>", "%<first>%", "%%blu_e%%", `"<word>"`},
	"text":    {"<term>", "<term>", "<term>", "<text> <text>", "<text>|<text>", "(<text>)", "- <term>", "<term> the"},
	"tag":     {"red", "GREEN", "dark red", `dark\ red`, `e\-mail`, "absent", "gre*", "da*", "<tag> | <tag>"},
	"range":   {"-inf <size>", "<size> +inf", "(<size> +inf", "-inf (<size>", "1 3", "(1 (3", "2.5 2.5"},
	"condition": {
		"<term>", "<text>", "@title:<text>", "@body:(<text>)", "@title|body:<term>", "(@color:{<tag>})", "@size:[<range>]",
		"@place:[13.<digit> 52.<digit> 2<digit> km]",
	},
	"query":  {"<condition>", "<condition>", "<query> <query>", "<query> | <query>", "(<query>)", "- <query>", "(<query>) (~<term>)"},
	"first":  {"red", "green", "runner"},
	"second": {"blue", "glue", "snake_case"},
	"near":   {"<first> <second>", "<second> <first>", "<first> grey <second>"},
	"options": {
		"", "", "", "VERBATIM", "INFIELDS 1 body", "FILTER size <range>", "GEOFILTER place 13.5 52.5 2<digit> mi",
		"SORTBY rank DESC LIMIT 0 1<digit>", "SORTBY name",
	},
	"request1": {
		"<query>#<options>", "<query>#<options>", "<query>#<options>", "<query>#<options>", "<query>#<options>", "*#<options>",
		"<near>#SLOP <digit>", "<near>#INORDER", "(<near>)=>{$slop: <digit>; $inorder: true}", `(<query>) "<near>" <term>`, `"<near>"`,
		"<term>#INKEYS 3 doc:<digit> doc:1<digit> absent",
	},
	"request2": {
		"<request1>", "<request1>", "<request1>", "<request1>", "<request1>", "<request1>", "w'<wildcard>'", "@color:{w'<wildcard>'}",
		"@color:{<pattern>}", "$w @size:[$n inf] | @color:{$c}#PARAMS 6 w <word> n <size> c grey",
	},
	"wildcard": strings.Fields("r*d ?ouse* gre? *e?d *r*e* ???"),
}

var querySymbol = regexp.MustCompile(`<\w+>`)

func (g queryGrammar) expand(text string, depth int) string {
	return querySymbol.ReplaceAllStringFunc(text, func(symbol string) string {
		alternatives := queryRules[strings.Trim(symbol, "<>")]
		if depth > 5 && strings.Contains(alternatives[0], "<") {
			alternatives = alternatives[:1]
		}
		return g.expand(alternatives[g.IntN(len(alternatives))], depth+1)
	})
}
