package blackbox

import (
	"strings"
	"testing"
)

func TestHighlights(t *testing.T) {
	const (
		tale    = "The Fox runs, and two foxes ran."
		chinese = "我爱北京天安门，天安门上太阳升。"
	)
	long := "alpha " + strings.Repeat("filler ", 20) + "beta  \n gamma " + strings.Repeat("filler ", 20) + "alpha"
	do := newClient(t)
	for _, c := range []struct{ text, query, options, want string }{
		{tale, "fox", "HIGHLIGHT", "The <b>Fox</b> runs, and two <b>foxes</b> ran."},
		{tale, "fox", "VERBATIM HIGHLIGHT FIELDS 1 body TAGS [ ]", "The [Fox] runs, and two foxes ran."},
		{tale, "ru* ~%too% -cat", "HIGHLIGHT TAGS [ ]", "The Fox [runs], and [two] foxes ran."},
		{tale, `"two ran" | runs`, "HIGHLIGHT TAGS [ ]", "The Fox [runs], and two foxes ran."},
		{tale, "@title:fox", "HIGHLIGHT", tale},
		{tale, "fox", "HIGHLIGHT FIELDS 1 title", tale},
		{tale, "fox", "HIGHLIGHT FIELDS 1 nothing", "Property `nothing` is not in schema"},
		{tale, "runs", "SUMMARIZE", tale + "... "},
		{tale, "*", "SUMMARIZE FRAGS 1 LEN 1", "The Fox runs"},
		{long, "alpha beta gamma", "SUMMARIZE LEN 4 SEPARATOR |", "alpha filler|filler beta gamma filler|filler alpha|"},
		{long, "alpha beta gamma", "SUMMARIZE FRAGS 1 LEN 0 HIGHLIGHT TAGS [ ]", "[beta] [gamma]... "},
		{chinese, "天安门 爱", "LANGUAGE chinese HIGHLIGHT TAGS [ ]", "我[爱]北京[天安门]，[天安门]上太阳升。"},
		{chinese, "北京 北", "LANGUAGE chinese HIGHLIGHT TAGS [ ]", "我爱[北京]天安门，天安门上太阳升。"},
		{" " + tale, "runs", "SUMMARIZE", tale + "... "},
		{chinese, "京天", "LANGUAGE chinese SUMMARIZE LEN 2", "北京天安门... "},
	} {
		language := "english"
		if c.text == chinese {
			language = "chinese"
		}
		do("HSET", "k", "title", "fox", "body", c.text, "__language", language)
		reply := do(append([]string{"FT.SEARCH", "i", c.query}, strings.Fields("INKEYS 1 k RETURN 1 body DIALECT 2 "+c.options)...)...)
		if len(reply.List) == 3 {
			reply = reply.List[2].List[1]
		}
		if reply.Text != c.want {
			t.Errorf("%s %s:\n got %q\nwant %q", c.query, c.options, reply.Text, c.want)
		}
	}
}
