package console

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// The pages about keys don't refresh themselves, because every request counts against the tenant's rates.

const (
	// stepsPerRequest bounds how many steps of a scan one page asks of the API. Each step examines a bounded number of keys.
	stepsPerRequest = 5
	// keysWanted is the number of keys at which the search for more ends early.
	keysWanted = 25
)

// globCharacters make a search a pattern.
const globCharacters = "*?["

// keySearch holds the parameters that the pages about keys share.
type keySearch struct {
	// Text is a prefix, or a pattern if it has one of globCharacters. \xHH stands for one byte.
	Text  string
	DB    uint32
	Type  string
	Flat  bool // The user has chosen the list without folders.
	After string
}

func (r *request) parseKeySearch() (keySearch, error) {
	db, err := r.numberParam("db", 32)
	return keySearch{Text: r.FormValue("prefix"), DB: uint32(db), Type: r.FormValue("type"), Flat: r.FormValue("view") == "flat", After: r.FormValue("after")}, err
}

// IsPattern reports whether the search's text is a pattern.
func (s keySearch) IsPattern() bool { return strings.ContainsAny(s.Text, globCharacters) }

// apiQuery selects the keys of the search. A pattern such as user:* becomes a prefix, which works at every format version.
func (s keySearch) apiQuery() adminapi.KeyQuery {
	q := adminapi.KeyQuery{DB: s.DB, Prefix: s.Text, Type: s.Type, After: s.After}
	if s.IsPattern() {
		if q.Prefix = strings.TrimSuffix(s.Text, "*"); strings.ContainsAny(q.Prefix, globCharacters+`\`) {
			q.Prefix, q.Pattern = "", s.Text
		}
	}
	return q
}

// Query returns the query of a URL that repeats the search from its beginning.
func (s keySearch) Query() string {
	view := ""
	if s.Flat {
		view = "flat"
	}
	return query(url.Values{}, "db", strconv.FormatUint(uint64(s.DB), 10), "prefix", s.Text, "type", s.Type, "view", view)
}

// InFolder returns the search for the keys with a prefix, which has the form that adminapi.Escape returns.
func (s keySearch) InFolder(prefix string) keySearch {
	for _, c := range globCharacters {
		prefix = strings.ReplaceAll(prefix, string(c), fmt.Sprintf(`\x%02x`, c))
	}
	s.Text, s.After = prefix, ""
	return s
}

// breadcrumb returns the links to the database and to the folders that enclose a name, which has the form that
// adminapi.Escape returns. If there are many, the outer folders share a link.
func (r *request) breadcrumb(s keySearch, name string) []link {
	const foldersMax = 8
	list := r.namespaceURL("keys")
	crumbs := []link{{"All keys", list + s.InFolder("").Query()}}
	left, start := strings.Count(name, string(adminapi.FolderSeparator)), 0
	for i, c := range name {
		if c != adminapi.FolderSeparator {
			continue
		}
		if left--; left < foldersMax {
			crumbs, start = append(crumbs, link{name[start : i+1], list + s.InFolder(name[:i+1]).Query()}), i+1
		}
	}
	return crumbs
}

// keyTable is a list of the keys of one database.
type keyTable struct {
	Keys    []adminapi.Key
	Folders []adminapi.Text
	URL     string // The page that lists keys.
	Search  keySearch
}

type keysPage struct {
	keySearch
	Table       keyTable
	Crumbs      []link
	Databases   []adminapi.Database
	Restricted  bool // The token's rules hide keys, and how many there are.
	Types       []string
	First, Next string // The URLs of other pages of the list.
	OtherView   string // The URL of the list with folders if it is flat, and the reverse. It is empty if there is no choice.
	Err         error
}

// Rows returns the number of keys and folders.
func (p keysPage) Rows() int { return len(p.Table.Keys) + len(p.Table.Folders) }

func listKeys(r *request) error {
	s, err := r.parseKeySearch()
	if err != nil {
		return err
	}
	page := keysPage{keySearch: s, Types: keytype.APINames(), Table: keyTable{URL: r.namespaceURL("keys"), Search: s}, First: r.currentURL("after", "")}
	q := s.apiQuery()
	page.Crumbs = r.breadcrumb(s, adminapi.Escape(adminapi.Unescape(q.Prefix)))
	// What follows the last folder, or the whole of a pattern.
	if rest := s.Text[strings.LastIndexByte(q.Prefix, adminapi.FolderSeparator)+1:]; rest != "" {
		page.Crumbs = append(page.Crumbs, link{adminapi.Escape(adminapi.Unescape(rest)), page.First})
	}
	if !s.IsPattern() {
		other := s
		other.Flat, q.Folders = !s.Flat, !s.Flat
		page.OtherView = page.Table.URL + other.Query()
	}
	page.Err = page.load(r, q)
	if p, ok := errors.AsType[*adminapi.Problem](page.Err); ok && p.Code() == adminapi.CodeUpgradePending && q.Folders {
		q.Folders, page.OtherView = false, ""
		page.Err = page.load(r, q)
	}
	if !slices.ContainsFunc(page.Databases, func(d adminapi.Database) bool { return d.DB == q.DB }) {
		page.Databases = append(page.Databases, adminapi.Database{DB: q.DB})
	}
	r.Title = "Keys"
	render(r, statusOf(page.Err), "keys", page)
	return nil
}

// load adds keys and folders until there are enough, or it has taken its steps.
func (p *keysPage) load(r *request, q adminapi.KeyQuery) error {
	for range stepsPerRequest {
		list, err := r.api.Keys(r.Context(), r.Name, q)
		if err != nil {
			return err
		}
		// Several shards can have keys in the same folder.
		list.Folders = slices.DeleteFunc(list.Folders, func(f adminapi.Text) bool { return !f.Truncated && slices.Contains(p.Table.Folders, f) })
		p.Table.Keys, p.Table.Folders = append(p.Table.Keys, list.Keys...), append(p.Table.Folders, list.Folders...)
		p.Databases, p.Restricted, p.Next, q.After = list.Databases, list.Restricted, "", list.Next
		if q.After == "" {
			break
		}
		if p.Next = r.currentURL("after", q.After); p.Rows() >= keysWanted {
			break
		}
	}
	return nil
}

type largestKeysPage struct {
	adminapi.LargestKeys
	Table keyTable
}

func listLargestKeys(r *request) error {
	s, err := r.parseKeySearch()
	if err != nil {
		return err
	}
	largest, err := r.api.LargestKeys(r.Context(), r.Name, s.DB)
	if err != nil {
		return err
	}
	r.Title = "Largest keys"
	render(r, http.StatusOK, "largest_keys", largestKeysPage{largest, keyTable{Keys: largest.Keys, URL: r.namespaceURL("keys"), Search: s}})
	return nil
}
