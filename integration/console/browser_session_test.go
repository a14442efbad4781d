package console

import (
	"regexp"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestBrowserFirstVisit(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	p := cluster.StartServer(t)
	b := newBrowser(t, p)
	out, _, err := p.CLI("console")
	cluster.Must(t, err)
	link := regexp.MustCompile(`http://\S+`).FindString(out)
	b.do(chromedp.Navigate(link))
	b.see("Group 1", "primary", "leader", "1 of 1")
	var received float64
	cluster.WaitFor(t, func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		received = b.received
		return len(b.requested) == 0
	})
	t.Logf("the first view takes %.0f bytes", received)
	if received == 0 || received >= 100_000 {
		t.Error("the first view must be measured, and be under 100 kB")
	}

	b.follow("All namespaces", "New namespace")
	b.fill("Name", "acme", "Durability", "local", "Size limit", "lots")
	b.follow("Create namespace")
	browserWant(b, "the field with the error", browserEval[string](b, `document.querySelector("[aria-invalid]").value`), "lots")
	b.fill("Size limit", "1MiB") // The other fields must have kept their values.
	b.follow("Create namespace")
	options, err := redis.ParseURL(b.text("#connection-string"))
	cluster.Must(t, err)
	client := redis.NewClient(options)
	defer client.Close()
	cluster.Must(t, client.Set(t.Context(), "greeting", "hello", 0).Err())
	n, err := p.Admin().Namespace(t.Context(), "acme")
	cluster.Must(t, err)
	browserWant(b, "size limit", n.Limits["bytes"].Hard, 1<<20)
	browserWant(b, "durability", n.Durability, "local")
	b.follow("Go to the namespace", "Keys", "greeting")
	b.see("hello")

	b.follow("Sign out")
	b.do(chromedp.Navigate(link))
	b.see("This link was used already")
}
