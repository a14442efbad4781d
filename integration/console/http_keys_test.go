package console

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// httpKeys is a session of a namespace's read-write token, and a Redis client with the same token.
type httpKeys struct {
	*testing.T
	web    *webtest.Client
	node   *cluster.Process
	name   string
	client *redis.Client
}

func TestHTTPKeys(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	p := cluster.StartServer(t)
	for name, test := range map[string]func(*httpKeys){
		"search": httpSearch, "bytes": httpEditBytes, "conflicts": httpEditConflicts, "concurrent": httpConcurrentEdits, "refusals": httpEditRefusals,
		"expiry": httpExpireAndDelete, "json": httpFormattedJSON, "cluster": httpEditInClusterMode, "reader": httpReader, "rules": httpKeysWithRules, "reports": httpReports,
		"links": httpItemLinks, "indexes": httpIndexes, "pages": httpIndexPages,
	} {
		t.Run(name, func(t *testing.T) {
			token := p.CreateNamespace(name)
			test(&httpKeys{t, httpSignIn(t, p, token), p, name, p.Redis(token)})
		})
	}
}

func (k *httpKeys) redis(args ...any) string {
	k.Helper()
	reply, err := k.client.Do(k.Context(), args...).Result()
	cluster.Must(k.T, err)
	return fmt.Sprint(reply)
}

func (k *httpKeys) want(want string, args ...any) {
	k.Helper()
	if got := k.redis(args...); got != want {
		k.Errorf("%.100q: got %.200q, want %.200q", args, got, want)
	}
}

// get requests a page of the namespace. params are names and unescaped values in turn.
func (k *httpKeys) get(path string, params ...string) *webtest.Page {
	q := url.Values{}
	for i := 0; i < len(params); i += 2 {
		q.Set(params[i], adminapi.Escape(params[i+1]))
	}
	return k.web.Get("/namespaces/" + k.name + path + "?" + q.Encode())
}

func (k *httpKeys) editor(kind, key, item string) *webtest.Page {
	return k.get("/keys/value/edit", "type", kind, "key", key, "item", item)
}

// httpRows returns the names in the first column of a page's table.
func httpRows(p *webtest.Page) string {
	var names []string
	for e := range p.Elements() {
		if e.Data == "td" && strings.HasPrefix(webtest.Attr(e, "class"), "lead") {
			names = append(names, strings.TrimSpace(webtest.Text(e)))
		}
	}
	return strings.Join(names, " ")
}

// httpLink returns the target of the link with a text, or "".
func httpLink(p *webtest.Page, text string) string {
	for e := range p.Elements() {
		if e.Data == "a" && strings.TrimSpace(webtest.Text(e)) == text {
			return webtest.Attr(e, "href")
		}
	}
	return ""
}

func httpSearch(k *httpKeys) {
	k.redis("MSET", "top", 1, "user:1:cart", 1, "user:2:cart", 1, "user:3", 1, "u*:1", 1, "u*:2", 1)
	k.redis("SADD", "user:4:cart", "m")
	for query, want := range map[string]string{
		"":                        "u*: user: top",
		"prefix=us":               "user:",
		"prefix=user:":            "user:1: user:2: user:4: user:3",
		"prefix=user:&type=set":   "user:4:",
		"prefix=user:&view=flat":  "user:1:cart user:2:cart user:3 user:4:cart",
		"prefix=user:*":           "user:1:cart user:2:cart user:3 user:4:cart",
		"prefix=*:[12]":           "u*:1 u*:2",
		"prefix=u%5Cx2A*[12]":     "u*:1 u*:2",
		"prefix=*:cart&type=hash": "",
	} {
		if got := httpRows(k.web.Get("/namespaces/search/keys?" + query).Want(http.StatusOK)); got != want {
			k.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	deleteShown := func(list *webtest.Page, link, count string) {
		counted := k.web.Get(httpLink(list, link)).Want(http.StatusOK, count)
		k.web.Get(httpLink(counted, "Delete these keys…")).Want(http.StatusOK, count).Submit("confirm", k.name).Follow().Want(http.StatusOK, "Deleted "+count)
	}
	deleteShown(k.web.Get(httpLink(k.get("/keys"), "u*:")), "Count or delete this prefix", "2 keys") // The folder's name is no pattern.
	deleteShown(k.get("/keys", "prefix", "*:cart", "type", "string"), "Count or delete these keys", "2 keys")
	k.get("/keys/delete", "prefix", "*").Want(http.StatusBadRequest, "Search for a prefix or a pattern first.")
	k.want("[top user:3 user:4:cart]", "KEYS", "*")
}

// The link of an item leads to that item, and not to one whose name ends where a URL's syntax begins.
func httpItemLinks(k *httpKeys) {
	k.redis("HSET", "h", "a+b#c&d=%41", "the-right-value")
	k.web.Get(httpLink(k.get("/keys/value", "key", "h"), "Edit")).Want(http.StatusOK, "the-right-value")
}

// An edit changes only what the user has changed.
func httpEditBytes(k *httpKeys) {
	var value strings.Builder
	value.WriteString("\n\n</textarea>&lt; \\x41 \\n \"é\u202e\ufffd' \r\n\r\t ")
	for b := range 256 {
		value.WriteByte(byte(b))
	}
	const key, field = "k \"\\\x00\xff\r\n", "f' \\x00\n"
	k.redis("SET", key, value.String(), "EX", 1000)
	k.redis("HSET", "hash", field, value.String(), "other", "v")
	k.redis("HEXPIRE", "hash", 500, "FIELDS", 1, field)
	k.redis("RPUSH", "list", "a", value.String())
	k.redis("ZADD", "zset", 1.5, field)
	k.redis("JSON.SET", "json", "$", `{"b":1.50,"a":["\\x41 é\n",12345678901234567890]}`)
	document := k.redis("JSON.GET", "json")
	for _, c := range []struct {
		kind, key, item, from, to, want string
		read                            []any
	}{
		{"string", key, "", "&lt;", "\n", strings.Replace(value.String(), "&lt;", "\n", 1), []any{"GET", key}},
		{"hash", "hash", field, "&lt;", `\x00`, strings.Replace(value.String(), "&lt;", "\x00", 1), []any{"HGET", "hash", field}},
		{"list", "list", "1", "&lt;", "", strings.Replace(value.String(), "&lt;", "", 1), []any{"LINDEX", "list", 1}},
		{"zset", "zset", field, "1.5", "-2", "-2", []any{"ZSCORE", "zset", field}},
		{"json", "json", "", `"b": `, `"c": `, strings.Replace(document, `"b"`, `"c"`, 1), []any{"JSON.GET", "json"}},
	} {
		k.redis("EXPIRE", c.key, 1000)
		expiry, form := k.redis("PEXPIRETIME", c.key), k.editor(c.kind, c.key, c.item).Want(http.StatusOK)
		_, shown := form.Form()
		typed := strings.ReplaceAll(strings.Replace(shown.Get("value"), c.from, c.to, 1), "\n", "\r\n")
		for range 2 { // The second submission finds its change made.
			form.Submit("value", typed).Follow().Want(http.StatusOK, "is saved")
		}
		k.want(c.want, c.read...)
		k.want(expiry, "PEXPIRETIME", c.key)
	}
	if ttl := k.redis("HTTL", "hash", "FIELDS", 1, field); ttl == "[-1]" {
		k.Error("the field has lost its expiry")
	}
}

func httpEditInClusterMode(k *httpKeys) {
	_, err := k.node.Admin().UpdateNamespace(k.Context(), k.name, adminapi.UpdateNamespace{ClusterMode: new(true)}, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(k.T, err)
	httpEditBytes(k)
}

func httpEditConflicts(k *httpKeys) {
	for kind, set := range map[string][]any{"string": {"SET", "k"}, "hash": {"HSET", "k", "0"}, "list": {"LPUSH", "k"}, "json": {"JSON.SET", "k", "$"}} {
		k.redis(append(set, "1")...)
		form := k.editor(kind, "k", "0")
		k.redis(append(set, "2")...)
		before := k.redis("DUMP", "k")
		refused := form.Submit("value", "3").Want(http.StatusConflict, "The value has changed").Submit().Want(http.StatusConflict)
		if _, values := refused.Form(); values.Get("value") != "3" {
			k.Errorf("%s: the form has lost the user's text: %v", kind, values)
		}
		k.want(before, "DUMP", "k")
		k.redis("DEL", "k")
		form.Submit("value", "3").Want(http.StatusNotFound, "was not found")
		k.want("0", "EXISTS", "k")
		k.redis("SADD", "k", "m")
		form.Submit("value", "3").Want(http.StatusConflict, "Nothing was changed")
		k.want("1", "SREM", "k", "m")
	}
}

// Forms that are submitted at once may all read the old value, so only the condition of the write tells them apart.
func httpConcurrentEdits(k *httpKeys) {
	var sessions []*httpKeys
	for range 4 {
		sessions = append(sessions, &httpKeys{T: k.T, web: httpSignIn(k.T, k.node, k.node.AdminToken()), name: k.name})
	}
	for range 10 {
		k.redis("SET", "string", "old")
		k.redis("HSET", "hash", "f", "old")
		for _, kind := range []string{"string", "hash"} {
			var forms []*webtest.Page
			for _, s := range sessions {
				forms = append(forms, s.editor(kind, kind, "f"))
			}
			var saved atomic.Int32
			var running sync.WaitGroup
			for i, form := range forms {
				running.Go(func() {
					if form.Submit("value", fmt.Sprint(i)).Status == http.StatusSeeOther {
						saved.Add(1)
					}
				})
			}
			if running.Wait(); saved.Load() != 1 {
				k.Fatalf("%d edits of the same %s were saved", saved.Load(), kind)
			}
		}
	}
}

func httpEditRefusals(k *httpKeys) {
	k.redis("SET", "long", strings.Repeat("v", 16<<10+1))
	if p := k.editor("string", "long", "").Want(http.StatusUnprocessableEntity, "at most 16 KiB"); strings.Contains(p.Body, "<textarea") {
		k.Error("a part of a value can be edited")
	}
	k.redis("SET", "k", strings.Repeat("語", 5000))
	k.editor("string", "k", "").Submit("value", strings.Repeat("字", 5000)).Follow().Want(http.StatusOK, "is saved")
	k.editor("string", "k", "").Submit("value", strings.Repeat("v", 70_000)).Want(http.StatusUnprocessableEntity, "use a Redis client")
	k.editor("string", "k", "").Submit("value", "").Follow().Want(http.StatusOK, "The value is an empty string.")
	k.redis("JSON.SET", "json", "$", "[1]")
	k.editor("json", "json", "").Submit("value", "[1,]").Want(http.StatusUnprocessableEntity, "not valid JSON")
	k.redis("ZADD", "zset", 1, "m")
	k.editor("zset", "zset", "m").Submit("value", "many").Want(http.StatusConflict, "not a valid float")
	k.editor("stream", "k", "").Want(http.StatusBadRequest, "Use the prompt")
}

func httpExpireAndDelete(k *httpKeys) {
	const key = "a:\xff b"
	k.redis("MSET", key, "v", "a:other", "v")
	expire, remove := k.get("/keys/value/expire", "key", key), k.get("/keys/value/delete", "key", key)
	for _, ttl := range []string{"", "0s", "-1h", "soon", "60"} {
		expire.Submit("ttl", ttl).Want(http.StatusUnprocessableEntity, "at least 1s")
	}
	k.want("-1", "TTL", key)
	expire.Submit("ttl", "30d").Follow().Want(http.StatusOK, "days")
	k.want("0", "EXPIRE", key, 29*24*3600, "GT")
	k.want("0", "EXPIRE", key, 31*24*3600, "LT")
	for range 2 {
		expire.Submit("ttl", "never").Follow().Want(http.StatusOK, "never expires")
	}
	if got := httpRows(remove.Submit().Follow().Want(http.StatusOK, "The key is deleted.")); got != "a:other" {
		k.Errorf("the folder has %q", got)
	}
	remove.Submit().Want(http.StatusNotFound)
	expire.Submit("ttl", "1h").Want(http.StatusNotFound)
	expire.Submit("ttl", "never").Want(http.StatusNotFound)
}

func httpFormattedJSON(k *httpKeys) {
	shown := func(p *webtest.Page) string { return p.Want(http.StatusOK).ByID("value").FirstChild.Data }
	long := `{"z":1.10,"a":"` + strings.Repeat("é", 20_000) + `"}`
	k.redis("MSET", "short", `{"z":1.10,"a":[]}`, "long", long, "broken", `{"a":1`, "number", " 1")
	for key, want := range map[string]string{
		"short": "{\n  \"z\": 1.10,\n  \"a\": []\n}", "long": "{\n  \"z\": 1.10,\n  \"a\": \"" + strings.Repeat("é", 20_000) + "\"\n}", "broken": `{"a":1`, "number": " 1",
	} {
		if got := shown(k.get("/keys/value", "key", key)); got != want {
			k.Errorf("%s is shown as %.100q", key, got)
		}
	}
	raw := shown(k.web.Get(httpLink(k.get("/keys/value", "key", "short"), "Show the raw text")))
	if _, form := k.editor("string", "short", "").Form(); raw != k.redis("GET", "short") || form.Get("value") != raw {
		k.Errorf("the raw text is %q, and the editor has %q", raw, form.Get("value"))
	}
}

func httpReader(k *httpKeys) {
	k.redis("HSET", "k", "f", "v")
	action, values := k.editor("hash", "k", "f").Form("value", "new")
	k.web = httpSignIn(k.T, k.node, httpToken(k.T, k.node, k.name, "read-only").Secret)
	if p := k.get("/keys/value", "key", "k").Want(http.StatusOK); strings.Contains(p.Body, "/keys/value/") || httpLink(p, "Add…") != "" {
		k.Error("a reader is offered changes")
	}
	k.web.Post(action, values).Want(http.StatusForbidden)
	k.want("v", "HGET", "k", "f")
}

func httpKeysWithRules(k *httpKeys) {
	k.redis("MSET", "cache:1", "v", "config:1", "v", "cookie:1", "private")
	k.redis("HSET", "cache:hash", "f", "v")
	created, err := k.node.Admin().CreateToken(k.Context(), k.name, adminapi.CreateToken{Rules: "-@scripting -pexpire ~cache:* %R~config:*"}, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(k.T, err)
	k.web = httpSignIn(k.T, k.node, created.Token.Secret)
	if p := k.get("/keys").Want(http.StatusOK, "rules allow"); httpRows(p) != "cache: config:" || strings.Contains(p.Body, "4 keys") {
		k.Errorf("the list is %s", webtest.Text(p.ByID("main")))
	}
	k.get("/keys/largest").Want(http.StatusOK, "Among 3 keys that your token may read")
	k.get("/keys/value", "key", "cookie:1").Want(http.StatusForbidden)
	k.editor("string", "cookie:1", "").Want(http.StatusForbidden)
	for key, want := range map[string]string{"cache:1": "Edit… Delete…", "cache:hash": "Add… Delete…", "config:1": ""} {
		page := k.get("/keys/value", "key", key).Want(http.StatusOK)
		offered := slices.DeleteFunc([]string{"Edit…", "Edit", "Add…", "Expiry…", "Delete…"}, func(text string) bool { return httpLink(page, text) == "" })
		if strings.Join(offered, " ") != want {
			k.Errorf("%s offers %q", key, offered)
		}
	}
	k.editor("string", "cache:1", "").Submit("value", "new").Follow().Want(http.StatusOK, "is saved")
	k.editor("string", "config:1", "").Submit("value", "new").Want(http.StatusForbidden, "Nothing was changed")
	k.editor("hash", "cache:hash", "f").Submit("value", "new").Want(http.StatusForbidden, "EVAL")
	k.get("/keys/delete", "prefix", "c").Want(http.StatusOK, "found 3 keys").Submit("confirm", k.name).Follow().
		Want(http.StatusOK, "Deleted 2 keys. Kept 1 key that your token may only read.")
	writer, err := k.node.Admin().CreateToken(k.Context(), k.name, adminapi.CreateToken{Rules: "%W~cookie:*"}, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(k.T, err)
	k.web = httpSignIn(k.T, k.node, writer.Token.Secret)
	k.get("/keys/delete", "prefix", "cookie:").Submit("confirm", k.name).Want(http.StatusForbidden, "allow reading any key")
	k.want("[config:1 cookie:1]", "KEYS", "*")
	k.want("v", "GET", "config:1")
}

func httpReports(k *httpKeys) {
	prompt := k.get("/prompt")
	for _, command := range []string{"info", "INFO everything", "CLIENT LIST", "LATENCY DOCTOR"} {
		if p := prompt.Submit("command", command).Want(http.StatusOK); strings.Contains(p.Body, `\x0d`) || strings.Contains(p.Body, "(error)") {
			k.Errorf("%s: %.300s", command, webtest.Text(p.ByID("transcript")))
		}
	}
	k.redis("SET", "k", "a\rb\r\n")
	prompt.Submit("command", "GET k").Want(http.StatusOK, `a\x0db\x0d`)
}
