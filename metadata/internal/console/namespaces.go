package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	namespacesPerPage = 50
	deletedShown      = 20
)

const sortByName = "name"

// namespaceTable is a list of namespaces with their usage.
type namespaceTable struct {
	Namespaces  []adminapi.Namespace
	Query, Sort string // The search and the order that have produced it. An empty order is that of the need for attention.
}

// Headings returns the columns of figures, each with the order that sorts by it, if there is one.
func (namespaceTable) Headings() []option {
	return []option{
		{adminapi.SortGroup, "Group"}, {"", "Keys"}, {adminapi.SortBytes, "Size"}, {"", "Clients"}, {"", "Commands/s"},
		{adminapi.SortExecution, "Execution time"}, {adminapi.SortDiskRead, "Disk reads"}, {adminapi.SortLogged, "Logged"}, {adminapi.SortP99, "p99 latency"},
	}
}

// Paged reports whether the order has more pages than one. The other orders put the highest figures first.
func (t namespaceTable) Paged() bool { return t.Sort == sortByName || t.Sort == adminapi.SortGroup }

// GroupsOf lists the groups of a namespace's shards, as far as they fit into a cell.
func (namespaceTable) GroupsOf(n adminapi.Namespace) string {
	const listedMax = 3
	groups := n.Groups()
	if len(groups) > listedMax {
		return fmt.Sprintf("%d, +%d more", groups[0], len(groups)-1)
	}
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(groups), "[]"), " ", ", ")
}

// SortedBy returns the query of the URL for the same search in another order.
func (t namespaceTable) SortedBy(sort string) string {
	return query(url.Values{}, "q", t.Query, "sort", sort)
}

type namespacesPage struct {
	namespaceTable
	List    section[adminapi.NamespaceList]
	Next    string // The URL of the next page.
	Deleted section[adminapi.NamespaceList]
}

// listNamespaces shows the namespaces that match a search. Its words of the form key=value select labels, and the rest
// is a part of the name.
func listNamespaces(r *request) error {
	page := namespacesPage{namespaceTable: namespaceTable{Query: r.FormValue("q"), Sort: r.FormValue("sort")}}
	q := adminapi.NamespaceQuery{After: r.FormValue("after"), Limit: namespacesPerPage}
	for word := range strings.FieldsSeq(page.Query) {
		if strings.Contains(word, "=") {
			q.Labels = append(q.Labels, adminapi.Unescape(word))
		} else {
			q.Search = strings.TrimSpace(q.Search + " " + word)
		}
	}
	q.Sort = cmp.Or(page.Sort, adminapi.SortPressure)
	if !page.Paged() {
		q.After = ""
	}
	page.List.Value, page.List.Err = r.api.NamespacePage(r.Context(), q)
	page.Namespaces = page.List.Value.Namespaces
	if next := page.List.Value.Next; next != "" {
		page.Next = r.currentURL("after", next)
	} else if !page.Paged() && len(page.Namespaces) == namespacesPerPage {
		page.Next = r.currentURL("sort", sortByName)
	}
	deleted := adminapi.NamespaceQuery{State: adminapi.StateInGrace, Search: q.Search, Labels: q.Labels, Limit: deletedShown}
	if page.List.Err == nil {
		page.Deleted.Value, page.Deleted.Err = r.api.NamespacePage(r.Context(), deleted)
	}
	r.Title, r.Live = "Namespaces", true
	render(r, statusOf(page.List.Err), "namespaces", page)
	return nil
}

func createNamespace(r *request) *form {
	f := &form{
		Title: "New namespace", Button: "Create namespace", Cancel: r.console.url("namespaces"),
		Effects: []string{
			"The namespace gets its own keys and limits, and a read-write token, which the next page shows once. " +
				"Its Settings page has more limits, eviction, labels and the other settings.",
		},
		FoldTitle: "Group and shards",
		Fields: []*field{
			{Name: "name", Label: "Name", Example: "acme", Help: "Without spaces or slashes."},
		},
	}
	var settings []setting.Setting
	for s := range setting.InOrder("durability", "limits", setting.Others) {
		asked := s.Name == "durability" || s.Name == "limits"
		// The other settings are left to the settings page, unless the request has them, as one from a page of an earlier release does.
		offered := asked || placesNamespace(s) || r.PostForm.Has(s.JSONName())
		if !offered || !s.SettableAtCreation() {
			continue
		}
		settings = append(settings, s)
		for _, field := range creationFields(s) {
			field.Folded = !asked
			f.Fields = append(f.Fields, field)
		}
	}
	f.submit = func() error {
		in := adminapi.CreateNamespace{Name: f.value("name"), Token: &adminapi.CreateToken{}}
		for _, s := range settings {
			if err := f.copyToCreateRequest(s, &in); err != nil {
				return err
			}
		}
		created, err := r.api.CreateNamespace(r.Context(), in, f.requestOptions()...)
		if err != nil {
			return err
		}
		return showFirstToken(r, "Namespace created", created)
	}
	return f
}

func undeleteNamespace(r *request) *form {
	f := &form{
		Title: "Undelete namespace", Button: "Undelete namespace", Cancel: r.console.url("namespaces"),
		Effects: []string{"The namespace comes back with its data and settings. Its old tokens stay revoked, so it gets a new one, which the next page shows once."},
		Fields:  []*field{{Name: "name", Label: "Name", Help: "Choose another name if this one has been taken meanwhile."}},
	}
	id, _ := strconv.ParseUint(r.PathValue("id"), 10, 64) // The API doesn't find the id 0.
	f.load = func() error {
		if r.Method == http.MethodPost { // A repeated request must reach the API, although the namespace is back.
			return nil
		}
		deleted, err := r.api.DeletedNamespace(r.Context(), id)
		f.field("name").Value = deleted.Name
		if deleted.PurgeAt != nil {
			f.Effects = append(f.Effects, "Otherwise its data will be erased at "+utc(*deleted.PurgeAt)+".")
		}
		return err
	}
	f.submit = func() error {
		created, err := r.api.UndeleteNamespace(r.Context(), id, adminapi.Undelete{Name: f.value("name"), Token: &adminapi.CreateToken{}}, f.requestOptions()...)
		if err != nil {
			return err
		}
		return showFirstToken(r, "Namespace undeleted", created)
	}
	return f
}

// showFirstToken shows the token that came with a namespace. The reply to a repeated request may lack it.
func showFirstToken(r *request, title string, created adminapi.CreatedNamespace) error {
	if created.Token == nil {
		return r.redirectWithNotice(r.console.url("namespaces", created.Namespace.Name, "tokens"), created.Change, "%s. Its first token can't be shown again, so create another one.", title)
	}
	showSecret(r, title, created.Namespace, *created.Token, created.Change)
	return nil
}

func formatLabels(labels map[string]string) string {
	var lines []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		lines = append(lines, key+"="+adminapi.Escape(labels[key]))
	}
	return strings.Join(lines, "\n")
}

// parseLabels parses a field that has one key=value on each line.
func (f *form) parseLabels(name string) (map[string]string, error) {
	labels := map[string]string{}
	for line := range strings.Lines(f.field(name).Value) {
		key, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), "=")
		key = strings.TrimSpace(key)
		_, twice := labels[key]
		switch {
		case !ok && key == "":
		case !ok:
			return nil, invalid(name, fmt.Errorf("the line %.80q is not of the form key=value", key))
		case twice:
			return nil, invalid(name, fmt.Errorf("the label %.80q is given twice", key))
		default:
			labels[key] = adminapi.Unescape(value)
		}
	}
	return labels, nil
}

// labelSearch returns the search text that selects a label.
func labelSearch(key, value string) string {
	return key + "=" + strings.ReplaceAll(adminapi.Escape(value), " ", `\x20`)
}

// someLabels returns as many labels as fit into a row of a table.
func someLabels(labels map[string]string) map[string]string {
	const labelsMax, valueBytesMax = 4, 40
	some := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if len(some) < labelsMax && len(labels[key]) <= valueBytesMax {
			some[key] = labels[key]
		}
	}
	return some
}
