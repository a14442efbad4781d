package console

import (
	"net/http"
	"slices"

	"github.com/atolldb/atoll/internal/keytype"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// The pages about keys don't refresh themselves, because every request counts against the tenant's rates.

const (
	// stepsPerRequest bounds how many steps of a scan one page asks of the API. Each step examines a bounded number of keys.
	stepsPerRequest = 5
	// keysWanted is the number of keys at which the search for more ends early.
	keysWanted = 25
)

// parseKeyQuery reads the parameters that the pages about keys share.
func (r *request) parseKeyQuery() (adminapi.KeyQuery, error) {
	db, err := r.numberParam("db", 32)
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
	q, err := r.parseKeyQuery()
	if err != nil {
		return err
	}
	page := keysPage{KeyQuery: q, Types: keytype.APINames(), Table: keyTable{ValueURL: r.namespaceURL("keys", "value"), DB: q.DB}, First: r.currentURL("after", "")}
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
		page.Next = r.currentURL("after", q.After)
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
	q, err := r.parseKeyQuery()
	if err != nil {
		return err
	}
	page := keyPage{DB: q.DB}
	if page.KeyValue, err = r.api.KeyValue(r.Context(), r.Name, q.DB, r.FormValue("key"), q.After); err != nil {
		return err
	}
	for _, info := range keytype.All() {
		if info.APIName == page.Key.Type {
			page.Columns = info.Columns
		}
	}
	if q.After != "" {
		page.FirstURL = r.currentURL("after", "")
	}
	if page.Next != "" {
		page.NextURL = r.currentURL("after", page.Next)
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
	q, err := r.parseKeyQuery()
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
