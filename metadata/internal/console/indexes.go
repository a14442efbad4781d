package console

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// indexesPerPage bounds the FT.INFO commands of one page, which count against the tenant's rates.
const indexesPerPage = 20

// searchIndex is what FT.INFO says about an index. Its texts are escaped.
type searchIndex struct {
	Name, KeyType string
	Prefixes      []string
	Filter        string
	Language      string
	Fields        []indexField
	Err           error // The error of FT.INFO.

	HasFigures                 bool // False if the API has cut the reply off before them, because of many fields.
	Documents, Bytes, Failures uint64
	Building                   bool
	Percent                    int
	Paused                     string // Why the indexing makes no progress, or empty.
	LastFailure, LastFailedKey string
}

type indexField struct {
	Path, Name, Type string
	Options          string
	element          string // The type of a vector's elements.
}

type indexesPage struct {
	Indexes     []searchIndex
	Unlisted    uint64 // The names that the API has cut off.
	First, Next string
}

func listIndexes(r *request) error {
	list, err := r.runSearchCommand("FT._LIST")
	if err != nil {
		return err
	}
	page, names := indexesPage{Unlisted: list.More}, replyTexts(list)
	slices.Sort(names)
	if after := r.FormValue("after"); after != "" {
		names, page.First = slices.DeleteFunc(names, func(name string) bool { return name <= after }), r.currentURL("after", "")
	}
	if len(names) > indexesPerPage {
		names, page.Next = names[:indexesPerPage], r.currentURL("after", names[indexesPerPage-1])
	}
	for _, name := range names {
		page.Indexes = append(page.Indexes, r.describeIndex(name))
	}
	r.Title = "Indexes"
	render(r, http.StatusOK, "indexes", page)
	return nil
}

// runSearchCommand runs a command in database 0, and turns an error reply into an error.
func (r *request) runSearchCommand(name string, args ...string) (adminapi.Reply, error) {
	words := []string{name}
	for _, arg := range args {
		words = append(words, quoteArgument(arg))
	}
	reply, err := r.api.RunCommand(r.Context(), r.Name, adminapi.RunCommand{Command: strings.Join(words, " ")})
	if err == nil && reply.Kind == adminapi.ReplyError {
		err = problem(http.StatusUnprocessableEntity, "%s", adminapi.Unescape(replyText(reply)))
	}
	return reply, err
}

func (r *request) describeIndex(name string) searchIndex {
	reply, err := r.runSearchCommand("FT.INFO", adminapi.Unescape(name))
	info := replyMap(reply)
	rule, failures := replyMap(info["index_definition"]), replyMap(info["Index Errors"])
	x := searchIndex{
		Name: name, Err: err, KeyType: replyText(rule["key_type"]), Prefixes: replyTexts(rule["prefixes"]), Filter: replyText(rule["filter"]),
		Language:   cmp.Or(replyText(rule["default_language"]), "english"),
		HasFigures: len(failures) > 0,
		Documents:  uint64(replyNumber(info["num_docs"])), Bytes: uint64(replyNumber(info["total_index_memory_sz_mb"]) * (1 << 20)),
		Building: replyNumber(info["indexing"]) != 0, Percent: int(100 * replyNumber(info["percent_indexed"])),
		Failures:    uint64(replyNumber(info["hash_indexing_failures"])),
		LastFailure: replyText(failures["last indexing error"]), LastFailedKey: replyText(failures["last indexing error key"]),
	}
	if status := replyText(failures["background indexing status"]); status != "OK" {
		x.Paused = status
	}
	for _, field := range info["attributes"].Items {
		const named = 6 // The pairs for the path, the name and the type come first.
		words, values := replyTexts(field), replyMap(field)
		if len(words) < named {
			continue
		}
		options := words[named:]
		if i := slices.Index(options, ""); i > 0 { // A tag without a separator.
			options = slices.Delete(options, i-1, i+1)
		}
		x.Fields = append(x.Fields, indexField{words[1], words[3], words[5], strings.Join(options, " "), replyText(values["data_type"])})
	}
	return x
}

// replyText returns a reply as one escaped line.
func replyText(reply adminapi.Reply) string {
	if reply.Value == nil {
		return ""
	}
	return adminapi.Escape(adminapi.Unescape(reply.Value.Text))
}

func replyNumber(reply adminapi.Reply) float64 {
	n, _ := strconv.ParseFloat(replyText(reply), 64) // A missing figure is 0.
	return n
}

func replyTexts(reply adminapi.Reply) (all []string) {
	for _, item := range reply.Items {
		all = append(all, replyText(item))
	}
	return all
}

func replyMap(reply adminapi.Reply) map[string]adminapi.Reply {
	all := map[string]adminapi.Reply{}
	for items := reply.Items; len(items) > 1; items = items[2:] {
		all[replyText(items[0])] = items[1]
	}
	return all
}
