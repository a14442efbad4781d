package console

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

const browserProgram = "chromium-headless-shell"

// browserFind is a script function that returns the visible control of some kinds that has a label or a text, or throws.
// It prefers the page's content to the navigation.
const browserFind = `((kinds, name) => {
	const visible = [...document.querySelectorAll("main :is(" + kinds + ")"), ...document.querySelectorAll(kinds)].filter(e => e.checkVisibility());
	const found = visible.find(e => (e.ariaLabel ?? e.labels?.[0]?.textContent ?? e.textContent).trim() === name);
	if (!found) throw new Error("no control is named " + name);
	return found;
})`

// browser is a Chromium process with one tab and an empty profile. An error in its console, a violation of the content
// security policy, a dialog, or a request to another origin fails the test.
type browser struct {
	*testing.T
	ctx    context.Context
	origin string

	mu        sync.Mutex
	faults    []string
	visits    []string                   // The beginnings of further URLs that the browser may request.
	requested map[network.RequestID]bool // The requests that are under way.
	received  float64                    // Bytes, including headers.
}

func newBrowser(t *testing.T, p *cluster.Process) *browser {
	cluster.NeedProgram(t, browserProgram)
	b := &browser{T: t, origin: "http://" + p.HTTPAddr, requested: map[network.RequestID]bool{}}
	// The default options turn off background networking. Without name resolution, a stray request finds no host either.
	options := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]), chromedp.ExecPath(browserProgram), chromedp.NoSandbox, chromedp.DisableGPU,
		chromedp.Flag("no-proxy-server", true), chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.*"), chromedp.WindowSize(1280, 800))
	// A single process that reuses its frame for each page takes half the processor time.
	options = append(options, chromedp.Flag("single-process", true), chromedp.Flag("no-zygote", true), chromedp.Flag("disable-software-rasterizer", true),
		chromedp.Flag("disable-features", "Translate,BackForwardCache,RenderDocument,SpareRendererForSitePerProcess,ProactivelySwapBrowsingInstance"))
	options = append(options, chromedp.StartTimeout(cluster.ClientWait))
	ctx, cancelDeadline := context.WithTimeout(context.Background(), 10*time.Minute)
	ctx, cancelProcess := chromedp.NewExecAllocator(ctx, options...)
	ctx, cancelTab := chromedp.NewContext(ctx, chromedp.WithListener(b.observe))
	b.ctx = ctx
	t.Cleanup(func() {
		_ = chromedp.Cancel(ctx) // If Chromium doesn't exit by itself, it is killed next.
		cancelTab()
		cancelProcess()
		cancelDeadline()
		for _, fault := range b.takeFaults() {
			t.Error(fault)
		}
	})
	b.do()
	return b
}

func (b *browser) observe(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *log.EventEntryAdded:
		// Chromium also logs each page that has an error status, which is how the console answers bad input.
		if e.Entry.Level == "error" && (e.Entry.Source != "network" || strings.Contains(e.Entry.URL, "/static/")) {
			b.faults = append(b.faults, "console error: "+e.Entry.Text)
		}
	case *runtime.EventExceptionThrown:
		b.faults = append(b.faults, fmt.Sprintf("exception: %s %+v", e.ExceptionDetails.Text, e.ExceptionDetails.Exception))
	case *page.EventJavascriptDialogOpening:
		b.faults = append(b.faults, "dialog: "+e.Message)
	case *network.EventRequestWillBeSent:
		b.requested[e.RequestID] = true
		if url := e.Request.URL; !slices.ContainsFunc(append(b.visits, b.origin+"/", "data:"), func(prefix string) bool { return strings.HasPrefix(url, prefix) }) {
			b.faults = append(b.faults, "request to another origin: "+url)
		}
	case *network.EventLoadingFinished:
		delete(b.requested, e.RequestID)
		b.received += e.EncodedDataLength
	case *network.EventLoadingFailed:
		delete(b.requested, e.RequestID)
	}
}

// mayVisit allows requests for the URLs with this beginning.
func (b *browser) mayVisit(prefix string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.visits = append(b.visits, prefix)
}

func (b *browser) takeFaults() (faults []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	faults, b.faults = b.faults, nil
	return faults
}

func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.Helper()
	cluster.Must(b.T, chromedp.Do(b.ctx, steps...))
}

func browserCall[P, R any](b *browser, command cdp.Command[P, R], params P) R {
	b.Helper()
	result, err := chromedp.Call(b.ctx, command, params)
	cluster.Must(b.T, err)
	return result
}

func browserEval[T any](b *browser, script string) T {
	b.Helper()
	result, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](script))
	if err != nil {
		b.Fatalf("%v\n%s", err, b.pageText())
	}
	return result
}

func browserQuote(s string) string {
	quoted, _ := json.Marshal(s) // A string can always be encoded.
	return string(quoted)
}

// browserButton returns a script expression for a link or a button.
func browserButton(name string) string {
	return browserFind + `("a, button", ` + browserQuote(name) + ")"
}

// browserField returns a script expression for a field of a form.
func browserField(label string) string {
	return browserFind + `("input, select, textarea", ` + browserQuote(label) + ")"
}

func (b *browser) pageText() string {
	text, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string](`location.href + "\n" + document.body.innerText.slice(0, 3000)`)) // Only for messages.
	return text
}

// await polls a script expression until it is true. Evaluation fails while one document replaces another.
func (b *browser) await(condition string) {
	b.Helper()
	for deadline := time.Now().Add(cluster.ReadyWait); ; time.Sleep(2 * cluster.PollEvery) {
		ok, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](`document.readyState === "complete" && Boolean(`+condition+`)`))
		if ok {
			return
		}
		if time.Now().After(deadline) {
			b.Fatalf("never true: %s (%v)\n%s", condition, err, b.pageText())
		}
	}
}

func (b *browser) open(path string) {
	b.Helper()
	b.do(chromedp.Navigate(b.origin + path))
}

// follow activates links or buttons in turn, and waits for the page that each one leads to.
func (b *browser) follow(names ...string) {
	b.Helper()
	for _, name := range names {
		browserEval[bool](b, browserButton(name)+".click(), window.left = true")
		b.await("!window.left")
	}
}

// fill sets fields, given their labels and values in turn.
func (b *browser) fill(pairs ...string) {
	b.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		browserEval[string](b, browserField(pair[0])+".value = "+browserQuote(pair[1]))
	}
}

// confirm checks the appearance of a destructive form, types a name into its confirmation field, and submits it.
func (b *browser) confirm(name, button string) {
	b.Helper()
	b.checkAppearance(strings.ToLower(strings.ReplaceAll(button, " ", "-")))
	b.fill("Type "+name+" to confirm", name)
	b.follow(button)
}

// see waits until the page shows all the texts.
func (b *browser) see(texts ...string) {
	b.Helper()
	for _, text := range texts {
		b.await("document.body.innerText.includes(" + browserQuote(text) + ")")
	}
}

func (b *browser) seeNo(texts ...string) {
	b.Helper()
	for _, text := range texts {
		if browserEval[bool](b, "document.body.innerText.includes("+browserQuote(text)+")") {
			b.Errorf("the page shows %q:\n%s", text, b.pageText())
		}
	}
}

func (b *browser) text(selector string) string {
	b.Helper()
	return browserEval[string](b, "document.querySelector("+browserQuote(selector)+").textContent")
}

func (b *browser) signIn(token string) {
	b.Helper()
	b.open("/sign-in")
	b.fill("Token", token)
	b.follow("Sign in")
}

func browserAsAdmin(t *testing.T, p *cluster.Process) *browser {
	b := newBrowser(t, p)
	b.signIn(p.AdminToken())
	return b
}

func browserWant[T comparable](b *browser, what string, got, want T) {
	b.Helper()
	if got != want {
		b.Errorf("%s: got %v, want %v", what, got, want)
	}
}
