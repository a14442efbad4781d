package console

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	// formattedBytesMax is the size of the longest string that is formatted as JSON. Its pages fit into stepsPerRequest.
	formattedBytesMax = 64 << 10
	// shownIndentMax bounds the spaces that formatting adds to such a string.
	shownIndentMax = 512 << 10
)

// keyRef names one key.
type keyRef struct {
	db   uint32
	name string // In the form that adminapi.Escape returns.
}

func (r *request) parseKeyRef() (keyRef, error) {
	db, err := r.numberParam("db", 32)
	// Read only the query: the field key of a posted form is its idempotency key.
	return keyRef{uint32(db), adminapi.Escape(adminapi.Unescape(r.URL.Query().Get("key")))}, err
}

// query returns the query of a page about the key. params are further names and values in turn.
func (k keyRef) query(params ...string) string {
	return query(url.Values{"db": {strconv.FormatUint(uint64(k.db), 10)}, "key": {k.name}}, params...)
}

type keyPage struct {
	adminapi.KeyValue
	DB                uint32
	Crumbs            []link
	Columns           []string // The headings of the entries.
	FieldsExpire      bool     // An entry has an expiry.
	FirstURL, NextURL string

	// For a string that is JSON: the page of the other view, which is the raw text if Formatted is set.
	OtherView string
	Formatted bool

	// The pages that change the key. Each is empty if the user or the type can't use it.
	EditURL, EditItemURL, AddURL, ExpireURL, DeleteURL string
}

// GroupCount returns the number of a stream's consumer groups.
func (p keyPage) GroupCount() uint64 { return uint64(len(p.Groups)) + p.MoreGroups }

func showKey(r *request) error {
	key, err := r.parseKeyRef()
	if err != nil {
		return err
	}
	page, after := keyPage{DB: key.db, Crumbs: r.breadcrumb(keySearch{DB: key.db}, key.name)}, r.FormValue("after")
	if page.KeyValue, err = r.api.KeyValue(r.Context(), r.Name, key.db, key.name, after); err != nil {
		return err
	}
	page.Columns = keytype.ByAPIName(page.Key.Type).Columns
	page.FieldsExpire = slices.ContainsFunc(page.Entries, func(e adminapi.Entry) bool { return e.TTLMs != 0 })
	switch {
	case r.FormValue("view") == "raw":
		page.OtherView = r.currentURL("view", "", "after", "")
	case page.Key.Type == adminapi.TypeString && after == "":
		page.formatString(r, key)
	}
	if after != "" {
		page.FirstURL = r.currentURL("after", "")
	}
	if page.Next != "" {
		page.NextURL = r.currentURL("after", page.Next)
	}
	if err := page.addControls(r, key); err != nil {
		return err
	}
	r.Title = "Key"
	render(r, http.StatusOK, "key", page)
	return nil
}

// formatString replaces the first page of a string by the whole string, indented, if that is a JSON object or array.
// If the rest can't be read, or the string changes its length meanwhile, the page keeps its raw text.
func (p *keyPage) formatString(r *request, key keyRef) {
	text := []byte(adminapi.Unescape(p.Text.Text))
	if start := bytes.TrimSpace(text); len(start) == 0 || start[0] != '{' && start[0] != '[' || p.Text.Bytes > formattedBytesMax {
		return
	}
	for after := p.Next; after != ""; {
		more, err := r.api.KeyValue(r.Context(), r.Name, key.db, key.name, after)
		if err != nil || more.Text == nil || more.Text.Bytes != p.Text.Bytes {
			return
		}
		text, after = append(text, adminapi.Unescape(more.Text.Text)...), more.Next
	}
	if indented, ok := indentJSON(text, shownIndentMax); ok {
		p.Text.Text, p.Next, p.Formatted, p.OtherView = adminapi.EscapeLines(indented), "", true, r.currentURL("view", "raw")
	}
}

// indentJSON changes only the white space of JSON text, so numbers, escapes and the order of members stay as they are. It
// returns false if the text is invalid, or if it might need more than spacesMax spaces, whose number grows with the
// square of the nesting.
func indentJSON(text []byte, spacesMax int) (string, bool) {
	const indent = "  "
	tokens := json.NewDecoder(bytes.NewReader(text))
	tokens.UseNumber()
	for depth, spaces := 0, 0; ; {
		token, err := tokens.Token()
		if err != nil { // Indent tells the end of the text from a syntax error.
			break
		}
		switch token {
		case json.Delim('{'), json.Delim('['):
			depth++
		case json.Delim('}'), json.Delim(']'):
			depth--
		}
		if spaces += depth * len(indent); spaces > spacesMax {
			return "", false
		}
	}
	var out bytes.Buffer
	err := json.Indent(&out, text, "", indent)
	return strings.TrimSpace(out.String()), err == nil
}

func (f frame) hasRules() bool { return f.Caller != nil && f.Caller.Token.Rules != "" }

// addControls fills in the links to the changes that the user may make.
func (p *keyPage) addControls(r *request, key keyRef) (err error) {
	if !r.May("delete-keys") || p.ReadOnly {
		return nil
	}
	var allowed adminapi.CommandList
	if r.hasRules() {
		if allowed, err = r.api.Commands(r.Context(), r.Name); err != nil {
			return err
		}
	}
	// link returns the URL of a page, or "" unless the user may run the commands that it needs.
	link := func(page string, commands ...string) string {
		for _, name := range commands {
			if name == "" || r.hasRules() && !slices.ContainsFunc(allowed.Commands, func(c adminapi.CommandHelp) bool { return c.Name == name }) {
				return ""
			}
		}
		return page + key.query("type", p.Key.Type)
	}
	editor, value := keyEditors()[p.Key.Type], r.namespaceURL("keys", "value")
	if edit := link(value+"/edit", editor.commands()...); editor.item != "" {
		p.EditItemURL = edit
	} else {
		p.EditURL = edit
	}
	p.AddURL, p.ExpireURL, p.DeleteURL = link(r.namespaceURL("prompt"), keytype.ByAPIName(p.Key.Type).AddCommand), link(value+"/expire", "PEXPIRE"), link(value+"/delete", "UNLINK")
	return nil
}
