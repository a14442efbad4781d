package console

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// The pages about keys don't refresh themselves, because every request counts against the tenant's rates.

const (
	// stepsPerRequest bounds how many steps of a scan one page asks of the API. Each step examines a bounded number of keys.
	stepsPerRequest = 5
	// keysWanted is the number of keys at which the search for more ends early.
	keysWanted = 25
)

// keyTypes returns the types by which keys can be filtered.
func keyTypes() []string {
	return []string{
		adminapi.TypeString, adminapi.TypeHash, adminapi.TypeList, adminapi.TypeSet, adminapi.TypeSortedSet,
		adminapi.TypeStream, adminapi.TypeJSON, adminapi.TypeBloom,
	}
}

// keyQuery reads the parameters that the pages about keys share.
func (r *request) keyQuery() (adminapi.KeyQuery, error) {
	db, err := r.number("db", 32)
	return adminapi.KeyQuery{DB: uint32(db), Prefix: r.FormValue("prefix"), Type: r.FormValue("type"), After: r.FormValue("after")}, err
}

// keyTable is a list of the keys of one database.
type keyTable struct {
	Keys     []adminapi.Key
	ValueURL string // The page of a key's value, without the parameter key.
	DB       uint32
}

type keysPage struct {
	adminapi.KeyQuery
	Table       keyTable
	Databases   []adminapi.Database
	Types       []string
	First, Next string // The URLs of other pages of the list.
	Err         error
}

func listKeys(r *request) error {
	q, err := r.keyQuery()
	if err != nil {
		return err
	}
	page := keysPage{KeyQuery: q, Types: keyTypes(), Table: keyTable{ValueURL: r.namespaceURL("keys", "value"), DB: q.DB}, First: r.here("after", "")}
	for range stepsPerRequest {
		var list adminapi.KeyList
		if list, page.Err = r.api.Keys(r.Context(), r.Name, q); page.Err != nil {
			break
		}
		page.Table.Keys, page.Databases, q.After = append(page.Table.Keys, list.Keys...), list.Databases, list.Next
		if q.After == "" || len(page.Table.Keys) >= keysWanted {
			break
		}
	}
	if q.After != page.After && q.After != "" {
		page.Next = r.here("after", q.After)
	}
	if !slices.ContainsFunc(page.Databases, func(d adminapi.Database) bool { return d.DB == q.DB }) {
		page.Databases = append(page.Databases, adminapi.Database{DB: q.DB})
	}
	r.Title = "Keys"
	render(r, statusOf(page.Err), "keys", page)
	return nil
}

type keyPage struct {
	adminapi.KeyValue
	DB                uint32
	Columns           []string // The headings of the entries.
	FirstURL, NextURL string
}

func showKey(r *request) error {
	q, err := r.keyQuery()
	if err != nil {
		return err
	}
	page := keyPage{DB: q.DB}
	if page.KeyValue, err = r.api.KeyValue(r.Context(), r.Name, q.DB, r.FormValue("key"), q.After); err != nil {
		return err
	}
	page.Columns = map[string][]string{
		adminapi.TypeHash: {"Field", "Value"}, adminapi.TypeList: {"Index", "Element"}, adminapi.TypeSet: {"Member"},
		adminapi.TypeSortedSet: {"Member", "Score"}, adminapi.TypeStream: {"Entry", "Fields"}, adminapi.TypeBloom: {"Property", "Value"},
	}[page.Key.Type]
	if q.After != "" {
		page.FirstURL = r.here("after", "")
	}
	if page.Next != "" {
		page.NextURL = r.here("after", page.Next)
	}
	r.Title = "Key"
	render(r, http.StatusOK, "key", page)
	return nil
}

type largestKeysPage struct {
	Table          keyTable
	Sampled, Total uint64
}

func listLargestKeys(r *request) error {
	q, err := r.keyQuery()
	if err != nil {
		return err
	}
	largest, err := r.api.LargestKeys(r.Context(), r.Name, q.DB)
	if err != nil {
		return err
	}
	r.Title = "Largest keys"
	render(r, http.StatusOK, "largest_keys", largestKeysPage{keyTable{largest.Keys, r.namespaceURL("keys", "value"), q.DB}, largest.Sampled, largest.Total})
	return nil
}

// scanPage shows the progress of counting or deleting keys. Its form requests the next steps, and the script submits it.
type scanPage struct {
	adminapi.KeyQuery
	Count    uint64 // The keys that were counted or deleted so far.
	Deleting bool
	Action   string // The URL of the next steps. It is empty if the scan is complete.
	Err      error
}

// scan advances a count or a deletion by a bounded number of steps.
func (p *scanPage) scan(step func(adminapi.KeyQuery) (adminapi.KeyCount, error)) (complete bool) {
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

func (r *request) scanPage() (page scanPage, err error) {
	if page.KeyQuery, err = r.keyQuery(); err != nil {
		return page, err
	}
	page.Type = ""
	page.Count, err = r.number("count", 64)
	return page, err
}

func countKeys(r *request) error {
	page, err := r.scanPage()
	if err != nil {
		return err
	}
	if !page.scan(func(q adminapi.KeyQuery) (adminapi.KeyCount, error) { return r.api.CountKeys(r.Context(), r.Name, q) }) {
		page.Action = r.namespaceURL("keys", "count")
	}
	r.Title = "Count keys"
	render(r, statusOf(page.Err), "scan", page)
	return nil
}

// deleteKeys asks to confirm the deletion of the keys that countKeys has counted, and then takes its steps.
func deleteKeys(r *request) *form {
	q := r.URL.Query()
	db := q.Get("db")
	f := &form{
		Title: "Delete keys by prefix", Button: "Delete keys", Confirm: r.Name,
		Cancel: r.namespaceURL("keys") + query(url.Values{}, "db", db, "prefix", q.Get("prefix")),
	}
	var page scanPage
	f.load = func() (err error) {
		if page, err = r.scanPage(); err != nil {
			return err
		}
		counted, err := strconv.ParseUint(q.Get("counted"), 10, 64)
		if err != nil || page.Prefix == "" {
			return problem(http.StatusBadRequest, "Search for a prefix and count its keys first.")
		}
		f.Effects = []string{
			fmt.Sprintf("Every key of database %d that begins with “%s” is deleted, whatever its type. The count has found %s.", page.DB, adminapi.Escape(adminapi.Unescape(page.Prefix)), plural(counted, "key")),
			"Many keys take several steps, so keep this page open. Only a restore to an earlier moment brings them back.",
		}
		return nil
	}
	f.submit = func() error {
		page.Deleting, page.Action = true, r.here()
		if page.scan(func(q adminapi.KeyQuery) (adminapi.KeyCount, error) {
			return r.api.DeleteKeys(r.Context(), r.Name, adminapi.DeleteKeys{DB: q.DB, Prefix: q.Prefix, After: q.After})
		}) {
			return r.done(f.Cancel, adminapi.Change{}, "Deleted %s.", plural(page.Count, "key"))
		}
		render(r, statusOf(page.Err), "scan", page)
		return nil
	}
	return f
}
