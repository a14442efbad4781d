package console

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var browserScreenshots = flag.String("console.screenshots", "", "write a screenshot of each page, in each colour scheme and width, to this `directory`")

// browserLayoutFaults lists horizontal overflow, and the texts whose contrast is below WCAG AA.
const browserLayoutFaults = `(() => {
	const faults = [], root = document.documentElement, rgba = color => color.match(/[\d.]+/g).map(Number);
	const luminance = color => [.2126, .7152, .0722].reduce((sum, weight, i) => {
		const v = color[i] / 255;
		return sum + weight * (v <= .04045 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4);
	}, 0);
	const background = e => { const c = rgba(getComputedStyle(e).backgroundColor); return c[3] === 0 ? background(e.parentElement) : c; };
	for (const e of document.body.querySelectorAll("*")) {
		const hasText = e.matches("input, select, textarea") || [...e.childNodes].some(n => n.nodeType === Node.TEXT_NODE && n.data.trim());
		if (!hasText || !e.checkVisibility()) continue;
		const style = getComputedStyle(e, e.matches(":placeholder-shown") ? "::placeholder" : null), size = parseFloat(style.fontSize);
		const [low, high] = [rgba(style.color), background(e)].map(luminance).sort((a, b) => a - b), ratio = (high + .05) / (low + .05);
		if (ratio < (size >= 24 || size >= 18.67 && style.fontWeight >= 700 ? 3 : 4.5)) faults.push("contrast " + ratio.toFixed(2) + ": " + e.outerHTML.slice(0, 100));
	}
	if (root.scrollWidth > root.clientWidth) faults.push("the page is " + root.scrollWidth + " px wide");
	return faults;
})()`

// unnamedControls lists the controls and images that have no name in the accessibility tree.
func (b *browser) unnamedControls() (faults []string) {
	roles := []string{"link", "button", "textbox", "searchbox", "combobox", "spinbutton", "checkbox", "image"}
	for _, node := range browserCall(b, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{}).Nodes {
		if node.Ignored || node.Role == nil || !slices.Contains(roles, strings.Trim(string(node.Role.Value), `"`)) {
			continue
		}
		if node.Name == nil || strings.Trim(string(node.Name.Value), `" `) == "" {
			faults = append(faults, fmt.Sprintf("a %s has no name", node.Role.Value))
		}
	}
	return faults
}

// checkAppearance checks the present page at desktop and phone width, in both colour schemes.
func (b *browser) checkAppearance(name string) {
	b.Helper()
	for _, width := range []int64{390, 1280} {
		b.do(chromedp.EmulateViewport(width, 800))
		faults := b.unnamedControls()
		for _, scheme := range []string{"light", "dark"} {
			browserCall(b, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
			for _, fault := range browserEval[[]string](b, browserLayoutFaults) {
				faults = append(faults, scheme+": "+fault)
			}
			if *browserScreenshots != "" {
				image, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
				cluster.Must(b.T, err)
				cluster.Must(b.T, os.MkdirAll(*browserScreenshots, 0o750))
				cluster.Must(b.T, os.WriteFile(filepath.Join(*browserScreenshots, fmt.Sprintf("%s-%d-%s.png", name, width, scheme)), image, 0o600))
			}
		}
		if len(faults) > 0 {
			b.Errorf("%s at %d px:\n%s", name, width, strings.Join(faults, "\n"))
		}
	}
}

func TestBrowserAppearance(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	p := cluster.StartServer(t)
	client := p.Redis(p.CreateNamespaceWith(adminapi.CreateNamespace{
		Name: "acme", Labels: map[string]string{"env": "prod"}, Limits: map[string]adminapi.SetLimit{"keys": {Hard: 3}},
	}))
	for _, command := range [][]any{{"SET", "old", 1}, {"FLUSHALL"}, {"HSET", "user:1", "name", "Ada", "face", "AAAABBBBCCCCDDDDEEEE"}, {"XADD", "events", "*", "kind", "login"}, {"JSON.SET", "cart", "$", `{"items":[1,2]}`}} {
		cluster.Must(t, client.Do(t.Context(), command...).Err())
	}
	cluster.Must(t, client.Do(t.Context(), "FT.CREATE", "users", "PREFIX", 1, "user:", "SCHEMA", "name", "TEXT", "SORTABLE",
		"face", "VECTOR", "HNSW", 6, "TYPE", "FLOAT32", "DIM", 5, "DISTANCE_METRIC", "COSINE").Err())
	b := newBrowser(t, p)
	b.signIn("wrong")
	b.checkAppearance("sign-in")
	b.signIn(p.AdminToken())
	paths := strings.Fields("/ /namespaces /new-namespace /backups /backups/schedule /backups/run /access?person=ada /audit /reference /reference?operation=create-namespace /missing")
	for page := range strings.FieldsSeq("connect slowlog slowlog/arguments keys keys/value?key=user:1 keys/value?key=events keys/value?key=cart keys/largest " +
		"keys/hot?duration_ms=100 audit keys/count?prefix=user: indexes prompt tokens tokens/new recovery restore settings limits edit suspend resume move delete") {
		paths = append(paths, "/namespaces/acme/"+page)
	}
	for _, path := range append(paths, "/namespaces/acme") {
		b.open(path)
		browserWant(b, path+" is an error page", browserEval[bool](b, `!!document.getElementById("failure")`), path == "/missing")
		b.checkAppearance("page" + strings.NewReplacer("/", "-", "?", "-", "=", "-", ":", "").Replace(strings.TrimSuffix(path, "/")))
	}
	b.open("/namespaces/acme/indexes")
	b.follow("users", "Search")
	b.checkAppearance("search-results")
	b.open("/namespaces/acme/tokens/new")
	b.follow("Create token")
	b.checkAppearance("secret")

	// The checks must find faults that are put into the page.
	browserEval[bool](b, `(() => {
		const input = document.body.appendChild(document.createElement("input"));
		input.style.width = "2000px", input.style.color = "#333";
		return true;
	})()`)
	browserWant(b, "faults of a wide and faint field", len(browserEval[[]string](b, browserLayoutFaults)), 2)
	browserWant(b, "unnamed controls", len(b.unnamedControls()), 1)
}
