package console

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// browserTenant is a browser that shows a new namespace to an admin, and a Redis client of that namespace.
type browserTenant struct {
	*browser
	node        *cluster.Process
	name, token string
	client      *redis.Client
}

// browserRunAll runs tests in one browser, each with a namespace that has its name.
func browserRunAll(t *testing.T, p *cluster.Process, tests map[string]func(*browserTenant)) {
	b := newBrowser(t, p)
	for name, test := range tests {
		t.Run(name, func(sub *testing.T) {
			b.T = sub
			defer func() { b.T = t }()
			token := p.CreateNamespace(name)
			b.signIn(p.AdminToken())
			b.open("/namespaces/" + name)
			test(&browserTenant{b, p, name, token, p.Redis(token)})
		})
	}
}

func (b *browserTenant) redis(args ...any) string {
	b.Helper()
	reply, err := b.client.Do(b.Context(), args...).Result()
	cluster.Must(b.T, err)
	return fmt.Sprint(reply)
}

func (b *browserTenant) namespace() adminapi.Namespace {
	b.Helper()
	n, err := b.node.Admin().Namespace(b.Context(), b.name)
	cluster.Must(b.T, err)
	return n
}

func (b *browserTenant) works(token string) bool {
	_, err := b.node.Do(b.Context(), token, "DBSIZE")
	return err == nil
}

// followFirst follows the first link whose accessible name begins with a verb, such as the action of a table's row.
func (b *browser) followFirst(verb string) {
	b.Helper()
	link := "document.querySelector(" + browserQuote("a[aria-label^="+verb+"]") + ")"
	b.await(link)
	b.follow(browserEval[string](b, link+".ariaLabel"))
}

func TestBrowserAdministration(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	browserRunAll(t, cluster.StartServer(t), map[string]func(*browserTenant){
		"tokens": browserTokens, "settings": browserSettings, "deletion": browserDeletion, "flush": browserFlush,
		"backups": browserBackups, "search": browserSearch, "charts": browserCharts,
	})
}

func browserTokens(b *browserTenant) {
	b.follow("Tokens")
	b.followFirst("Revoke")
	b.confirm(b.name, "Revoke token")
	cluster.WaitFor(b.T, func() bool { return !b.works(b.token) })
	b.follow("New token")
	b.fill("Label", "web", "Role", "read-only")
	b.follow("Create token")
	first := b.text("#secret")
	browserEval[bool](b.browser, browserButton("Copy the token")+".click(), true")
	browserWant(b.browser, "the selection", browserEval[string](b.browser, "getSelection().toString()"), first)
	cluster.WaitFor(b.T, func() bool { return b.works(first) })
	b.follow("Tokens")
	b.see("web", "read-only")
	b.seeNo(first)
	b.followFirst("Rotate")
	b.fill("Overlap", "0s")
	b.confirm(b.name, "Rotate token")
	second := b.text("#secret")
	cluster.WaitFor(b.T, func() bool { return b.works(second) && !b.works(first) })

	b.follow("Audit")
	b.see("create-token")
	b.fill("Namespace", b.name, "Action", "revoke-token")
	b.follow("Filter")
	b.see("revoke-token")
	b.seeNo("create-token")
	b.fill("Since", "1h ago", "Until", "2100-01-01 00:00")
	b.follow("Filter")
	b.see("revoke-token")
	b.fill("Actor", "nobody")
	b.follow("Filter")
	browserWant(b.browser, "records of another actor", browserEval[int](b.browser, `document.querySelectorAll("tbody tr").length`), 0)
}

func browserSettings(b *browserTenant) {
	b.redis("MSET", "a", 1, "b", 2, "c", 3)
	cluster.WaitFor(b.T, func() bool {
		usage := b.namespace().Usage
		return usage != nil && usage.Keys != nil && *usage.Keys == 3
	})
	b.follow("Change limits")
	b.fill("Keys: hard", "2", "Eviction", "allkeys-lru")
	b.follow("Save limits")
	browserWant(b.browser, "eviction before the confirmation", b.namespace().Eviction, "")
	b.confirm(b.name, "Save limits")
	b.follow("Change settings")
	b.fill("Durability", "durable")
	b.follow("Save settings")
	n := b.namespace()
	browserWant(b.browser, "settings", fmt.Sprintf("%d %s %s", n.Limits["keys"].Hard, n.Eviction, n.Durability), "2 allkeys-lru durable")
	b.follow("Suspend…")
	b.confirm(b.name, "Suspend namespace")
	cluster.WaitFor(b.T, func() bool { return !b.works(b.token) })
	b.follow("Resume…", "Resume namespace")
	cluster.WaitFor(b.T, func() bool { return b.works(b.token) })
}

func browserDeletion(b *browserTenant) {
	b.redis("SET", "k", "v")
	b.follow("Settings", "Delete…", "Delete namespace")
	b.see("nothing was changed")
	browserWant(b.browser, "the token works", b.works(b.token), true)
	b.confirm(b.name, "Delete namespace")
	cluster.WaitFor(b.T, func() bool { return !b.works(b.token) })
	b.checkAppearance("recently-deleted")
	b.follow("Undelete " + b.name)
	b.checkAppearance("undelete")
	b.follow("Undelete namespace")
	token := b.text("#secret")
	cluster.WaitFor(b.T, func() bool { return b.works(token) })
	b.client = b.node.Redis(token)
	browserWant(b.browser, "the value", b.redis("GET", "k"), "v")
}

func browserFlush(b *browserTenant) {
	b.redis("SET", "k", "v")
	b.redis("FLUSHALL")
	b.follow("Recovery")
	b.followFirst("Undo")
	b.confirm(b.name, "Undo the flush")
	browserWant(b.browser, "the value", b.redis("GET", "k"), "v")
}

// browserBackups also restores the namespace, which needs a backup or a save from before the moment.
func browserBackups(b *browserTenant) {
	b.follow("Backups", "Set up backups")
	b.fill("Destination", b.node.T.TempDir()) // The node keeps writing there after this subtest.
	b.follow("Save schedule")
	awaitBackups := func(count int) {
		cluster.WaitFor(b.T, func() bool {
			list, err := b.node.Admin().Backups(b.Context())
			return err == nil && len(list.Backups) >= count && !list.State.Running
		})
	}
	awaitBackups(1)
	b.redis("SET", "k", "early")
	b.follow("Back up now", "Start backup")
	awaitBackups(2)
	b.followFirst("Verify")
	b.checkAppearance("verify")
	b.follow("Start verification")
	b.see("was verified")
	b.await(`/^[\d.]+\s.iB$/.test(document.querySelector("td[data-label=Size]").textContent)`)
	b.checkAppearance("backups")

	at := cluster.MomentBetween()
	b.redis("SET", "k", "late")
	b.open("/namespaces/" + b.name)
	b.follow("Recovery", "Restore…")
	b.fill("Moment", at.UTC().Format(time.RFC3339Nano))
	b.confirm(b.name, "Start restore")
	b.see("is done")
	b.checkAppearance("restored")
	browserWant(b.browser, "the value", b.redis("GET", "k"), "early")

	other := b.node.Redis(b.node.CreateNamespace("target"))
	b.follow("Restore…")
	b.fill("Moment", at.UTC().Format(time.RFC3339Nano), "Key pattern", "k*", "Target namespace", "target")
	b.confirm(b.name, "Start restore")
	b.see("Type target to confirm")
	b.confirm("target", "Start restore")
	cluster.WaitFor(b.T, func() bool { return other.Get(b.Context(), "k").Val() == "early" })

	b.follow("Backups", "Change schedule")
	b.fill("Latest backups to keep", "1")
	b.follow("Save schedule")
	b.confirm("backups", "Save schedule")
	list, err := b.node.Admin().Backups(b.Context())
	cluster.Must(b.T, err)
	browserWant(b.browser, "backups to keep", list.Schedule.KeepLast, 1)
}

func browserSearch(b *browserTenant) {
	b.node.CreateNamespaceWith(adminapi.CreateNamespace{Name: "labelled", Labels: map[string]string{"env": "prod"}})
	b.follow("Namespaces")
	for query, want := range map[string]string{"EARC": b.name, "env=prod": "labelled"} {
		b.fill("Search", query)
		b.follow("Search")
		browserWant(b.browser, query, browserEval[string](b.browser, `[...document.querySelectorAll("#list .name")].map(e => e.textContent).join()`), want)
	}
	b.follow("API")
	b.see("API reference", "/v1/namespaces")
	b.open("/reference?operation=create-namespace")
	b.see("POST", "Request", "durability")
}

func browserCharts(b *browserTenant) {
	b.redis("MSET", "a", 1, "b", 2, "c", 3)
	b.await(`document.querySelector('svg[aria-label^="Keys in"][aria-label$="now 3"] .line')?.getAttribute("d")`)
	b.checkAppearance("charts")
	readout := browserEval[string](b.browser, `(() => {
		const svg = document.querySelector('svg[aria-label^="Keys in"]'), chart = svg.closest(".chart"), box = svg.getBoundingClientRect();
		const values = chart.dataset.values.split("|"), share = values.findLastIndex(v => v) / (values.length - 1);
		svg.dispatchEvent(new PointerEvent("pointermove", { bubbles: true, clientX: box.left + share * box.width }));
		return chart.querySelector("strong").textContent + ", " + chart.querySelector(".when").textContent;
	})()`)
	if !strings.HasPrefix(readout, "3, ") || !strings.HasSuffix(readout, " min ago") {
		b.Errorf("the chart's readout is %q", readout)
	}
}

func browserMove(b *browser, groups []*cluster.Group) {
	token := groups[0].CreateNamespace("acme")
	cluster.Must(b.T, groups[0].Primary().Redis(token).Set(b.Context(), "k", "v", 0).Err())
	b.open("/")
	b.see("Group 1", "Group 2", groups[0].Nodes[0].RESPAddr, groups[1].Nodes[0].RESPAddr)
	b.open("/namespaces/acme")
	b.follow("Settings", "Move…")
	b.checkAppearance("move")
	b.follow("Start move")
	b.see("Group 2")
	n, err := groups[0].Meta.Admin().Namespace(b.Context(), "acme")
	cluster.Must(b.T, err)
	browserWant(b, "the group", n.Group, 2)
	b.follow("Keys", "k")
	browserWant(b, "the value", b.text("#value"), "v")

	groups[0].Meta.MustCLI("ns", "create", "wide", "--shards", "4", "--group", "1", "--limit", "keys=1000")
	b.open("/namespaces/wide/settings")
	b.see("12288–16383", "Keys: 0%")
	b.checkAppearance("shards")
	b.followFirst("Move")
	b.follow("Start move")
	b.await(`document.querySelector('td[data-label="Group"]').textContent === "2"`)
}

func TestBrowserData(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	browserRunAll(t, cluster.StartServer(t), map[string]func(*browserTenant){
		"types": browserTypes, "prefix": browserPrefix, "prompt": browserPrompt, "tenant": browserOwnToken, "markup": browserMarkup,
		"series": browserSeries, "digest": browserDigestAndIntegers,
	})
}

func browserTypes(b *browserTenant) {
	for _, command := range []string{
		"SET string in-string", "HSET hash f in-hash", "RPUSH list in-list", "SADD set in-set", "ZADD zset 1 in-zset",
		"XADD stream * f in-stream", `JSON.SET json $ {"f":"in-json"}`,
	} {
		var args []any
		for word := range strings.FieldsSeq(command) {
			args = append(args, word)
		}
		b.redis(args...)
		b.follow("Keys", args[1].(string))
		b.see("in-" + args[1].(string))
	}
	b.redis("BF.RESERVE", "bloom", 0.01, 4321)
	b.follow("Keys", "bloom")
	b.see("capacity", "4321")
	b.follow("Keys")
	b.fill("Type", "hash")
	b.follow("Search")
	browserWant(b.browser, "hashes", browserEval[int](b.browser, `document.querySelectorAll("tbody tr").length`), 1)
	long := []any{"RPUSH", "long"}
	for i := range 1000 {
		long = append(long, fmt.Sprintf("item-%04d", i))
	}
	b.redis(long...)
	b.follow("Largest keys")
	browserWant(b.browser, "the largest key", b.text("tbody a"), "long")
	b.follow("long")
	b.see("item-0000")
	shown := browserEval[int](b.browser, `document.querySelectorAll("tbody tr").length`)
	b.follow("Next page")
	browserWant(b.browser, "the next item", b.text("tbody td + td"), fmt.Sprintf("item-%04d", shown))
}

func browserPrefix(b *browserTenant) {
	args := []any{"MSET", "other", "v"}
	for i := range 12_000 { // Deleting them takes three requests.
		args = append(args, fmt.Sprintf("user:%05d", i), "v")
	}
	b.redis(args...)
	b.follow("Keys")
	b.fill("Prefix or pattern", "user:")
	b.follow("Search")
	shown := browserEval[int](b.browser, `document.querySelectorAll("tbody tr").length`)
	b.follow("Next page")
	browserWant(b.browser, "the next key", b.text("tbody a"), fmt.Sprintf("user:%05d", shown))
	b.follow("Count or delete this prefix")
	b.see("12,000 keys", "Delete these keys…")
	b.follow("Delete these keys…")
	b.see("12,000 keys")
	b.confirm(b.name, "Delete keys")
	b.see("Deleted 12,000 keys")
	browserWant(b.browser, "the remaining keys", b.redis("KEYS", "*"), "[other]")
}

func browserPrompt(b *browserTenant) {
	b.follow("Prompt")
	b.await(`document.activeElement.id === "command"`)
	b.do(chromedp.KeyEvent("incrbyf" + kb.Tab + "n 1.5" + kb.Enter))
	b.see("INCRBYFLOAT n 1.5", `"1.5"`)
	b.do(chromedp.KeyEvent(kb.ArrowUp + kb.Enter))
	b.see(`"3"`)
	b.do(chromedp.KeyEvent("flushall" + kb.Enter))
	b.see("Type prompt to confirm")
	browserWant(b.browser, "the value", b.redis("GET", "n"), "3")
	b.do(chromedp.KeyEvent(b.name + kb.Enter))
	b.see("OK")
	b.checkAppearance("transcript")
	browserWant(b.browser, "the keys", b.redis("DBSIZE"), "0")
}

func browserOwnToken(b *browserTenant) {
	cluster.Must(b.T, b.node.Redis(b.node.AdminToken()).ConfigSet(b.Context(), "slowlog-log-slower-than", "0").Err())
	b.redis("SETNX", "mine", "v")
	b.signIn(b.token)
	browserWant(b.browser, "the home page", b.text("h1"), b.name)
	b.seeNo("Overview", "Audit", "Settings", "Change limits")
	b.follow("Keys", "mine", "Slow log")
	b.await(`/setnx/i.test(document.querySelector("tbody")?.innerText)`)
	for _, path := range []string{"/namespaces", "/namespaces/default/keys", "/audit"} {
		b.open(path)
		b.await(`document.getElementById("failure")`)
	}

	b.open("/namespaces/" + b.name)
	tokens, err := b.node.Admin().Tokens(b.Context(), b.name)
	cluster.Must(b.T, err)
	_, err = b.node.Admin().RevokeToken(b.Context(), b.name, tokens[0].ID)
	cluster.Must(b.T, err)
	b.see("Your session has ended")
}
