package blackbox

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func (n *node) keysOf(index, query string, options ...string) string {
	n.t.Helper()
	keys := n.Must(append([]string{"FT.SEARCH", index, query, "NOCONTENT", "LIMIT", "0", "1000"}, options...)...)[1:]
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

// Every form of a query finds exactly the sentences that contain its characters.
func TestChineseMatchesSubstrings(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE whole LANGUAGE chinese SCHEMA f TEXT", "OK")
	n.expect("FT.CREATE mixed LANGUAGE_FIELD language SCHEMA f TEXT", "OK")
	draw := func(alphabet string, length int) string {
		var text []rune
		for letters := []rune(alphabet); len(text) < length; {
			text = append(text, letters[n.Rand.IntN(len(letters))])
		}
		return string(text)
	}
	sentences := make([]string, 40)
	for i := range sentences {
		sentences[i] = draw("北京大のก北京大のก，x7 ", 20)
		n.Must("HSET", fmt.Sprintf("%02d", i), "f", sentences[i], "language", "Chinese")
	}
	for range 40 {
		word := draw("北京大のก", 1+n.Rand.IntN(4))
		var want []string
		for i, sentence := range sentences {
			if strings.Contains(sentence, word) {
				want = append(want, fmt.Sprintf("%02d", i))
			}
		}
		for _, form := range []string{"%s", `"%s"`, "@f:%s", "%s*", "*%s*", "%s。"} {
			query, dialect := fmt.Sprintf(form, word), fmt.Sprint(1+n.Rand.IntN(2))
			for _, index := range []string{"whole", "mixed"} {
				if got := n.keysOf(index, query, "DIALECT", dialect); got != strings.Join(want, " ") {
					t.Fatalf("%s in %s, dialect %s: got %s, want %s", query, index, dialect, got, want)
				}
			}
		}
	}
	n.verify()
}

func TestChineseAmongOtherText(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE i LANGUAGE_FIELD language SCHEMA f TEXT", "OK")
	n.Must("HSET", "zh", "language", "chinese", "f", "我在北京用Redis数据\n库，２０２４年去上海。维生素C x\\-1型 甲肝 A 型号ab\\-cd")
	n.Must("HSET", "en", "f", "running in 北京 100")
	n.Must("HSET", "el", "language", "greek", "f", "Καλημέρα running")
	for query, want := range map[string]string{
		"北京": "en zh", "redis": "zh", "用redis数": "zh", "用Red*": "zh", "数据库": "zh", "2024年": "zh", "上海　北京": "zh", "上海 -北京": "",
		`"北京 用"`: "zh", `"上海 北京"`: "", "京北": "", "runs": "en", "καλημέρα running": "el",
		"上海 ？": "zh", "€100": "", "维生素C": "zh", "维生素A": "", `x\-1型`: "zh", "%北海%": "",
		"@f:(上海 ？)": "zh", `上海 @f:"😀"`: "", "上海 @f:★": "", "上海 @f:$mark": "", "甲肝A": "zh", `"甲肝 A 型号"`: "zh", `型号ab\-c*`: "zh", `%型号ab\-cd%`: "zh",
	} {
		if got := n.keysOf("i", query, "PARAMS", "2", "mark", "？", "DIALECT", "2"); got != want {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	n.verify()
}

func TestFilterOfIncompleteDocuments(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.Must("HSET", "paid", "paid", "1")
	n.Must("HSET", "trial", "trial", "1")
	n.Must("HSET", "word", "paid", "soon", "trial", "1")
	n.Must("JSON.SET", "yes", "$", `{"paid":true}`)
	n.Must("JSON.SET", "no", "$", `{"paid":false}`)
	for _, c := range []struct{ on, filter, want string }{
		{"HASH", "@paid==1 || @trial==1", "paid trial word"},
		{"HASH", "@paid>0 || @trial", "paid trial word"},
		{"HASH", "startswith(@paid,'x') || @trial+1==2", "trial word"},
		{"HASH", "@paid==1 && @trial==1", ""},
		{"HASH", "@paid!=1", "word"},
		{"HASH", "!(@paid==1)", "trial word"},
		{"JSON", "@paid==1", "yes"},
		{"JSON", "@paid=='true'", "yes"},
		{"JSON", "!@paid", "no"},
	} {
		n.Must("FT.CREATE", "i", "ON", c.on, "FILTER", c.filter, "SCHEMA", "f", "TAG")
		if got := n.keysOf("i", "*"); got != c.want {
			t.Errorf("%s: got %q, want %q", c.filter, got, c.want)
		}
		n.Must("FT.DROPINDEX", "i")
	}
}

func TestPathsWithoutADot(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect(`JSON.SET k $ {"name":"ann","id":"plain","$id":"dollar","list":[{"x":"deep"}]}`, "OK")
	for path, want := range map[string]string{"$name": "ann", "name": "ann", ".name": "ann", "$id": "dollar", "$list[*].x": "deep"} {
		n.expect("FT.CREATE i ON JSON SCHEMA "+path+" AS f TAG", "OK")
		n.expect("FT.SEARCH i @f:{"+want+"} RETURN 1 f", "1 k f "+want)
		n.expect("FT.DROPINDEX i", "OK")
	}
}
