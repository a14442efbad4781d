package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestBrowserRefresh(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	p := cluster.StartServer(t)
	b := browserAsAdmin(t, p)
	b.follow("Namespaces")
	b.fill("Search", "unsent")
	p.CreateNamespace("newcomer")
	b.see("newcomer")
	p.Stop()
	b.see("The connection to the server is lost", "newcomer")
	p.Restart()
	b.await(`!document.getElementById("connection").textContent`)
	browserWant(b, "the input", browserEval[string](b, browserField("Search")+".value"), "unsent")
}

func TestBrowserKeyboardWithoutScript(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	p := cluster.StartServer(t)
	b := newBrowser(t, p)
	browserCall(b, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
	enter := func(control, text string) {
		t.Helper()
		target := browserButton(control)
		if text != "" {
			target = browserField(control)
		}
		for presses := 0; !browserEval[bool](b, "document.activeElement === "+target); presses++ {
			if presses == 100 {
				t.Fatalf("the Tab key doesn't reach %s", control)
			}
			b.do(chromedp.KeyEvent(kb.Tab))
		}
		browserWant(b, "the focus ring of "+control, browserEval[string](b, "getComputedStyle(document.activeElement).outlineStyle"), "solid")
		browserEval[bool](b, "window.left = true")
		b.do(chromedp.KeyEvent(text + kb.Enter))
		b.await("!window.left")
	}
	b.open("/")
	enter("Token", p.AdminToken())
	b.see("Group 1")
	b.seeNo("Live") // The script would show this button.
	enter("Namespaces", "")
	enter("New namespace", "")
	enter("Name", "acme")
	token := b.text("#secret")
	enter("Go to the namespace", "")
	b.see("Commands per second")
	enter("Prompt", "")
	enter("Command", "SET k typed")
	enter("Keys", "")
	enter("k", "")
	b.see("typed")
	browserWant(b, "the value", p.Redis(token).Get(t.Context(), "k").Val(), "typed")
}

func browserMarkup(b *browserTenant) {
	const name, markup = `"'><i>&lt;`, `"'></textarea></pre><i><img src=x onerror=alert(1)><script>alert(1)</script>`
	const key = markup + "\x00\x1b\r\n\xff\u202e"
	huge := strings.Repeat(key, 40_000)
	b.client = b.node.Redis(b.node.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Labels: map[string]string{"note": markup}}))
	b.redis("SET", key, huge)
	b.redis("HSET", "hash", key, huge)
	b.redis("XADD", "stream", "*", key, huge)
	b.redis("JSON.SET", "json", "$", browserQuote(markup))
	check := func(want string) {
		b.Helper()
		b.await(`(document.body.textContent + document.querySelector("textarea")?.value).includes(` + browserQuote(want) + ")")
		browserWant(b.browser, "injected elements", browserEval[int](b.browser, `document.querySelectorAll("i, main img, body script").length`), 0)
		browserWant(b.browser, "control characters", browserEval[bool](b.browser, `/[\0\x1b\u202e]/.test(document.body.textContent)`), false)
		browserWant(b.browser, "the page is bounded", browserEval[int](b.browser, "document.body.innerHTML.length") < 500_000, true)
		b.checkAppearance("markup")
	}
	for _, path := range []string{"/", "/namespaces", "/audit"} {
		b.open(path)
		check(name)
	}
	home := "/namespaces/" + url.PathEscape(name)
	for page := range strings.FieldsSeq("/settings /edit /keys /keys/largest /keys/value?key=hash /keys/value?key=stream /keys/value?key=json " +
		"/keys/value/edit?key=json&type=json") {
		b.open(home + page)
		check("<script>alert(1)")
	}
	b.follow("Keys", adminapi.Escape(key))
	check(markup)
	b.follow("Prompt")
	b.fill("Command", "HGETALL hash")
	browserEval[bool](b.browser, browserButton("Run")+".click(), true")
	check(markup)
}

// TestBrowserOtherOrigin uses another port of the console's host, because the browser sends the session's cookie from there.
func TestBrowserOtherOrigin(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	p := cluster.StartServer(t)
	b := browserAsAdmin(t, p)
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `<!doctype html><iframe src="%s/"></iframe><form method="post" action="%[1]s/new-namespace">
			<input name="name" value="forged"><input name="eviction" value="noeviction"><button>Send</button></form>`, b.origin)
	}))
	defer other.Close()
	b.do(chromedp.Navigate(other.URL))
	var faults []string
	cluster.WaitFor(t, func() bool {
		faults = append(faults, b.takeFaults()...)
		return slices.ContainsFunc(faults, func(fault string) bool { return strings.Contains(fault, "frame-ancestors") })
	})
	browserWant(b, "the harness notices the other origin", faults[0], "request to another origin: "+other.URL+"/")
	b.follow("Send")
	b.see("The request comes from a page of another origin")
	if _, err := p.Admin().Namespace(t.Context(), "forged"); err == nil {
		t.Error("the forged form has created a namespace")
	}
}
