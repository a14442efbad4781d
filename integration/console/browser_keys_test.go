package console

import (
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestBrowserKeys(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	browserRunAll(t, cluster.StartServer(t), map[string]func(*browserTenant){
		"folders": browserFolders, "edit": browserEdit, "fields": browserFields, "groups": browserGroups,
	})
}

func browserFolders(b *browserTenant) {
	b.redis("MSET", "motd", "v", "session:9f2c", "v", "user:1:cart", `{"items":[{"sku":"A-17","price":9.90}]}`, "user:1:name", "Ada", "user:2:cart", "{}", "user:count", 2)
	b.follow("Keys")
	b.seeNo("user:1")
	b.follow("user:")
	b.checkAppearance("folders")
	b.follow("user:1:", "user:1:cart")
	b.see(`"price": 9.90`)
	b.checkAppearance("formatted")
	b.follow("Show the raw text")
	b.see(`"price":9.90`)
	b.follow("user:", "Flat list")
	b.see("user:1:name", "user:2:cart")
	b.fill("Prefix or pattern", "user:*:cart")
	b.follow("Search")
	b.seeNo("user:1:name")
	b.checkAppearance("pattern")
	b.follow("Count or delete these keys", "Delete these keys…")
	b.confirm(b.name, "Delete keys")
	browserWant(b.browser, "the remaining keys", b.redis("KEYS", "user:*"), "[user:1:name user:count]")
}

// browserEdit types into a real text area, which drops a leading newline and sends line breaks as CRLF.
func browserEdit(b *browserTenant) {
	const value = "\nline\r\n</textarea><i>&amp;\x00\xff\\x41 "
	b.redis("SET", "note", value)
	b.follow("Keys", "note", "Expiry…")
	b.fill("Time to live", "12h")
	b.checkAppearance("expiry")
	b.follow("Set expiry", "Edit…")
	b.checkAppearance("edit")
	browserEval[bool](b.browser, "(e => (e.focus(), e.selectionStart = e.value.length, true))("+browserField("Value")+")")
	b.do(chromedp.KeyEvent(kb.Enter + "more"))
	b.follow("Save")
	b.see("The value is saved.", "expires in 12")
	browserWant(b.browser, "the value", b.redis("GET", "note"), value+"\nmore")

	b.follow("Edit…")
	b.redis("SET", "note", "theirs")
	b.follow("Save")
	b.see("The value has changed")
	b.checkAppearance("edit-conflict")
	b.follow("Go back", "Delete…")
	b.checkAppearance("delete-key")
	b.follow("Delete key")
	browserWant(b.browser, "the keys", b.redis("DBSIZE"), "0")
}

func browserFields(b *browserTenant) {
	b.redis("HSET", "my user", "name", "Ada Lovelace", "email", "ada@example.com", "one-time code", "482913")
	b.redis("HEXPIRE", "my user", 5*3600, "FIELDS", 1, "one-time code")
	b.follow("Keys", "my user", "Edit one-time code")
	b.fill("Value", "771204")
	b.follow("Save")
	b.see("771204", "in 5\u00a0h")
	b.checkAppearance("fields")
	b.follow("Add…")
	b.await(`document.activeElement.id === "command"`)
	b.do(chromedp.KeyEvent("city London" + kb.Enter))
	b.see("(number) 1")
	browserWant(b.browser, "the new field", b.redis("HGET", "my user", "city"), "London")
	b.do(chromedp.KeyEvent("info keyspace" + kb.Enter))
	b.see("# Keyspace\ndb0:")
	b.checkAppearance("info")
}

func browserGroups(b *browserTenant) {
	for _, id := range []string{"1767323045000-0", "1767323046000-0", "1767323047000-0"} {
		b.redis("XADD", "orders", id, "sku", "A-17")
	}
	b.redis("XGROUP", "CREATE", "orders", "billing", 0)
	b.redis("XGROUP", "CREATE", "orders", "shipping", "$")
	b.redis("XREADGROUP", "GROUP", "billing", "worker", "COUNT", 1, "STREAMS", "orders", ">")
	b.follow("Keys", "orders")
	b.see("2 consumer groups", "billing\t1\t1\t2\t1767323045000-0", "shipping\t0\t0\t0\t1767323047000-0")
	b.checkAppearance("groups")
}
