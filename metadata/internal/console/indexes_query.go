package console

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	hitsPerPage   = 10
	hitRunesMax   = 400 // Of one value. The key's page has the rest.
	elementsShown = 4   // Of a vector.
)

type indexPage struct {
	Index                 searchIndex
	Query, SortBy, Vector string
	Descending            bool
	Result                *searchResult
	Err                   error
}

type searchResult struct {
	Total       uint64
	First, Last uint64 // The positions of Hits among all matches, from 1.
	Hits        []searchHit
}

type searchHit struct {
	Key    *adminapi.Text
	Values []hitValue
	Cut    bool // The API has cut off further values.
}

type hitValue struct {
	Name   string
	Value  *adminapi.Text
	Vector string // Replaces Value.
}

// showIndex shows an index's definition, and runs a submitted query. The form is posted because a vector doesn't fit into a URL.
func showIndex(r *request, failure error) error {
	page := indexPage{
		Index: searchIndex{Name: adminapi.Escape(adminapi.Unescape(r.FormValue("index"))), Err: failure},
		Query: r.PostFormValue("query"), SortBy: r.PostFormValue("sort"), Vector: r.PostFormValue("vector"), Descending: r.PostFormValue("order") == "desc",
	}
	if failure == nil {
		page.Index = r.describeIndex(page.Index.Name)
	}
	if page.Err = page.Index.Err; page.Err == nil && r.Method == http.MethodPost {
		page.Err = page.search(r)
	}
	r.Title = "Index"
	render(r, statusOf(page.Err), "index", page)
	return nil
}

func (p *indexPage) search(r *request) error {
	offset, err := r.numberParam("offset", 31)
	if err != nil {
		return err
	}
	query := cmp.Or(strings.TrimSpace(p.Query), "*")
	args := []string{adminapi.Unescape(p.Index.Name), query, "LIMIT", strconv.FormatUint(offset, 10), strconv.Itoa(hitsPerPage), "DIALECT", "2"}
	if p.SortBy != "" {
		if args = append(args, "SORTBY", adminapi.Unescape(p.SortBy)); p.Descending {
			args = append(args, "DESC")
		}
	}
	if field := p.Index.vectorFieldIn(query); field != nil && p.Vector != "" {
		blob, err := encodeVector(p.Vector, field.element)
		if err != nil {
			return err
		}
		args = append(args, "PARAMS", "2", "vector", string(blob))
	}
	reply, err := r.runSearchCommand("FT.SEARCH", args...)
	if err != nil || len(reply.Items) == 0 {
		return err
	}
	var hits []searchHit
	for items := reply.Items[1:]; len(items) > 1; items = items[2:] {
		if items[1].More == 0 || len(hits) == 0 { // A document that the API has cut off begins the next page.
			hits = append(hits, p.Index.hit(items[0], items[1]))
		}
	}
	p.Result = &searchResult{uint64(replyNumber(reply.Items[0])), offset + 1, offset + uint64(len(hits)), hits}
	return nil
}

func (x searchIndex) hit(key, values adminapi.Reply) searchHit {
	hit := searchHit{Key: key.Value, Cut: values.More > 0}
	for items := values.Items; len(items) > 1; items = items[2:] {
		v := hitValue{Name: replyText(items[0]), Value: cmp.Or(items[1].Value, new(adminapi.Text))}
		if i := slices.IndexFunc(x.Fields, func(f indexField) bool { return f.Path == v.Name && f.element != "" }); i >= 0 && x.KeyType == "HASH" {
			v.Vector = describeVector(v.Value, x.Fields[i].element)
		} else if short := fmt.Sprintf("%.*s", hitRunesMax, v.Value.Text); short != v.Value.Text {
			v.Value.Text, v.Value.Truncated = short, true
		}
		hit.Values = append(hit.Values, v)
	}
	return hit
}

// VectorField returns the name of the first vector field, or "".
func (x searchIndex) VectorField() string {
	if i := slices.IndexFunc(x.Fields, func(f indexField) bool { return f.element != "" }); i >= 0 {
		return x.Fields[i].Name
	}
	return ""
}

// fieldInQuery matches a field's name in a query, in which a backslash escapes punctuation.
var fieldInQuery = regexp.MustCompile(`@(?:\\.|[^\s:\]])+`)

// vectorFieldIn returns the first vector field that a query names, or nil.
func (x searchIndex) vectorFieldIn(query string) *indexField {
	for _, word := range fieldInQuery.FindAllString(query, -1) {
		name := strings.ReplaceAll(word[1:], `\`, "")
		if i := slices.IndexFunc(x.Fields, func(f indexField) bool { return f.Name == name && f.element != "" }); i >= 0 {
			return &x.Fields[i]
		}
	}
	return nil
}

// encodeVector converts a list of numbers, which may be a JSON array, to a vector's bytes.
func encodeVector(numbers, element string) (blob []byte, err error) {
	for word := range strings.FieldsFuncSeq(numbers, func(c rune) bool { return strings.ContainsRune("[], \t", c) }) {
		switch n, err := strconv.ParseFloat(word, 64); {
		case err != nil:
			return nil, problem(http.StatusUnprocessableEntity, "The vector must be a list of numbers, and has %.20q.", word)
		case element == "FLOAT32":
			blob = binary.LittleEndian.AppendUint32(blob, math.Float32bits(float32(n)))
		case element == "FLOAT64":
			blob = binary.LittleEndian.AppendUint64(blob, math.Float64bits(n))
		default:
			return nil, problem(http.StatusUnprocessableEntity, "This form takes FLOAT32 and FLOAT64 vectors. For %s, give FT.SEARCH the bytes at the prompt.", element)
		}
	}
	return blob, nil
}

// describeVector returns a binary vector's type and size, and for the common types its first elements.
func describeVector(value *adminapi.Text, element string) string {
	width := map[string]int{"FLOAT32": 4, "FLOAT64": 8}[element]
	if width == 0 {
		return fmt.Sprintf("%s vector of %s", element, size(value.Bytes))
	}
	var first []string
	for blob := []byte(adminapi.Unescape(value.Text)); len(blob) >= width; blob = blob[width:] {
		if len(first) == elementsShown {
			first = append(first, "…")
			break
		}
		n := float64(math.Float32frombits(binary.LittleEndian.Uint32(blob)))
		if width == 8 {
			n = math.Float64frombits(binary.LittleEndian.Uint64(blob))
		}
		first = append(first, strconv.FormatFloat(n, 'g', 4, 64))
	}
	return fmt.Sprintf("[%s] (%d × %s)", strings.Join(first, ", "), value.Bytes/uint64(width), element)
}
