package console

import (
	"net/url"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/html"

	"github.com/atolldb/atoll/internal/testkit/webtest"
)

// visibleFields returns the names of the fields that a user sees without opening a details element.
func visibleFields(p *webtest.Page) (names []string) {
	isOpen := func(a html.Attribute) bool { return a.Key == "open" }
	for e := range p.Elements() {
		if !slices.Contains([]string{"input", "select", "textarea"}, e.Data) || webtest.Attr(e, "type") == "hidden" {
			continue
		}
		folded := false
		for parent := range e.Ancestors() {
			folded = folded || parent.Data == "details" && !slices.ContainsFunc(parent.Attr, isOpen)
		}
		if !folded {
			names = append(names, webtest.Attr(e, "name"))
		}
	}
	return names
}

// postWithFields submits a page's form with these names and values, also those for which it has no field.
func postWithFields(b *webtest.Client, path string, fields ...string) *webtest.Page {
	action, values := b.Get(path).Form()
	for pair := range slices.Chunk(fields, 2) {
		values.Set(pair[0], pair[1])
	}
	return b.Post(action, values)
}

func TestNewNamespaceFormIsShort(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newNode(t).signIn("")
		const asked = "name durability limits.bytes.hard limits.keys.hard"
		const placement = " group group_selector shards"
		want := func(what string, p *webtest.Page, fields string) {
			t.Helper()
			if got := strings.Join(visibleFields(p), " "); got != fields {
				t.Errorf("%s shows the fields %q, want %q", what, got, fields)
			}
		}
		empty := b.Get("/new-namespace")
		want("the empty form", empty, asked)
		want("a form with a bad limit", empty.Submit("name", "acme", "limits.keys.hard", "lots"), asked)
		want("a form with a bad number of shards", empty.Submit("name", "acme", "shards", "many"), asked+placement)
		want("a form with shards and without a name", empty.Submit("shards", "2"), asked+placement)

		// A page of an earlier release has more fields.
		refused := b.Post("/new-namespace", url.Values{"name": {"acme"}, "labels": {"no value"}})
		wantFieldError(t, refused, "labels")
		want("a form with a bad label", refused, asked+" labels"+placement)
	})
}
