package console

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// scanPage shows the progress of counting or deleting keys. Its form requests the next steps, and the script submits it.
type scanPage struct {
	adminapi.KeyQuery
	Count    uint64 // The keys that were counted or deleted so far.
	Deleting bool
	Action   string // The URL of the next steps. It is empty if the scan is complete.
	Err      error
}

// advance advances a count or a deletion by a bounded number of steps.
func (p *scanPage) advance(step func(adminapi.KeyQuery) (adminapi.KeyCount, error)) (complete bool) {
	for range stepsPerRequest {
		var got adminapi.KeyCount
		if got, p.Err = step(p.KeyQuery); p.Err != nil {
			return false
		}
		if p.Count, p.After = p.Count+got.Count, got.Next; p.After == "" {
			return true
		}
	}
	return false
}

func (p *scanPage) count(r *request) (complete bool) {
	return p.advance(func(q adminapi.KeyQuery) (adminapi.KeyCount, error) {
		return r.api.CountKeysPage(r.Context(), r.Name, q)
	})
}

// RateLimited reports whether the last step was refused by a rate limit, so that it can be repeated after a pause.
func (p scanPage) RateLimited() bool { return statusOf(p.Err) == http.StatusTooManyRequests }

func (r *request) parseScanPage() (page scanPage, err error) {
	if page.KeyQuery, err = r.parseKeyQuery(); err != nil {
		return page, err
	}
	page.Type = ""
	page.Count, err = r.numberParam("count", 64)
	return page, err
}

func countKeys(r *request) error {
	page, err := r.parseScanPage()
	if err != nil {
		return err
	}
	if !page.count(r) {
		page.Action = r.namespaceURL("keys", "count")
	}
	r.Title = "Count keys"
	render(r, statusOf(page.Err), "scan", page)
	return nil
}

// deleteKeys counts the keys with a prefix, asks to confirm their deletion, and then takes its steps.
func deleteKeys(r *request) *form {
	q := r.URL.Query()
	f := &form{
		Title: "Delete keys by prefix", Button: "Delete keys", Confirm: r.Name,
		Cancel: r.namespaceURL("keys") + query(url.Values{}, "db", q.Get("db"), "prefix", q.Get("prefix")),
	}
	page, pageErr := r.parseScanPage()
	if page.After != "" { // The deletion has begun, and an error must not lose its progress.
		f.Fields = []*field{{Name: "after", Kind: "hidden"}, {Name: "count", Kind: "hidden"}}
	}
	f.Effects = []string{
		fmt.Sprintf("Every key of database %d that begins with “%s” is deleted, whatever its type.", page.DB, adminapi.Escape(adminapi.Unescape(page.Prefix))),
		"Many keys take several steps, so keep this page open. Only a restore to an earlier moment brings them back.",
	}
	f.load = func() error {
		switch {
		case pageErr != nil:
			return pageErr
		case page.Prefix == "":
			return problem(http.StatusBadRequest, "Search for a prefix first.")
		case r.Method == http.MethodPost && r.userTypedName(r.Name):
			return nil
		}
		// The form counts by itself, so that no link can make it show a number that isn't true.
		counted, bound := scanPage{KeyQuery: adminapi.KeyQuery{DB: page.DB, Prefix: page.Prefix}}, ""
		if !counted.count(r) {
			bound = "at least "
		}
		if counted.Err == nil {
			f.Effects[0] += " The count has found " + bound + plural(counted.Count, "key") + "."
		}
		return counted.Err
	}
	f.submit = func() error {
		page.Deleting, page.Action = true, r.currentURL()
		if page.advance(func(q adminapi.KeyQuery) (adminapi.KeyCount, error) {
			return r.api.DeleteKeysPage(r.Context(), r.Name, adminapi.DeleteKeys{DB: q.DB, Prefix: q.Prefix, After: q.After})
		}) {
			return r.redirectWithNotice(f.Cancel, adminapi.Change{}, "Deleted %s.", plural(page.Count, "key"))
		}
		render(r, statusOf(page.Err), "scan", page)
		return nil
	}
	return f
}
