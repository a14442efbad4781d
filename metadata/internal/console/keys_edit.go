package console

import (
	"bytes"
	"cmp"
	"crypto/sha1"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/zeebo/xxh3"

	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// The forms that change one key run Redis commands, so roles, token rules, quotas and the audit apply as in the prompt.
//
// An edit is a compare-and-set. The form carries the digest of the value that it has shown. When it is submitted, the
// value is read and compared again, and the write has that value as its condition. SET takes the condition itself, and
// for the other types a script checks it.

// editedIndentMax bounds the spaces that are added to a JSON document, so that its form stays below formBytesMax.
const editedIndentMax = 64 << 10

// keyEditor has the commands that change the values of one type.
type keyEditor struct {
	item  string // What names the part of the value that is edited. It is empty if the value is edited as a whole.
	label string // What is edited.
	read  string // The command that reads it, given the key and the item. It is empty if nothing can be edited.
	write string // The command that replaces it, and keeps the expiries of the key and of the item.
	args  string // The arguments of write after the key, in Lua. It is empty if no script is needed.
}

// keyEditors returns the editors by the name of their type.
func keyEditors() map[string]keyEditor {
	return map[string]keyEditor{
		adminapi.TypeString:    {label: "Value", read: "GET", write: "SET"},
		adminapi.TypeJSON:      {label: "Document", read: "JSON.GET", write: "JSON.SET", args: "'$', new"},
		adminapi.TypeHash:      {item: "field", label: "Value", read: "HGET", write: "HSETEX", args: "'KEEPTTL', 'FIELDS', 1, item, new"},
		adminapi.TypeList:      {item: "index", label: "Element", read: "LINDEX", write: "LSET", args: "item, new"},
		adminapi.TypeSortedSet: {item: "member", label: "Score", read: "ZSCORE", write: "ZADD", args: "new, item"},
	}
}

// commands returns the commands that an edit runs.
func (e keyEditor) commands() []string {
	if e.args == "" {
		return []string{e.read, e.write}
	}
	return []string{e.read, e.write, "EVAL"}
}

// compareAndSet returns the command that replaces old, and replies with null instead if the value is another one or is
// gone. item has one element if the editor has an item.
func (e keyEditor) compareAndSet(key string, item []string, old, replacement string) []string {
	if e.args == "" {
		return []string{e.write, key, replacement, "IFDEQ", fmt.Sprintf("%016x", xxh3.HashString(old)), "KEEPTTL"}
	}
	script := fmt.Sprintf("local key, digest, new, item = KEYS[1], unpack(ARGV) local old = redis.call('%s', key, unpack(ARGV, 3)) "+
		"if old and redis.sha1hex(old) == digest then return redis.pcall('%s', key, %s) end", e.read, e.write, e.args)
	return append([]string{"EVAL", script, "1", key, digest(old), replacement}, item...)
}

// digest is redis.sha1hex.
func digest(value string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(value))) }

// quoteArgument returns any bytes as one argument of a command line.
func quoteArgument(arg string) string {
	out, isText := []byte{'"'}, utf8.ValidString(arg)
	for _, c := range []byte(arg) {
		switch {
		case c == '"' || c == '\\':
			out = append(out, '\\', c)
		case c < ' ' || c > '~' && !isText:
			out = fmt.Appendf(out, `\x%02x`, c)
		default:
			out = append(out, c)
		}
	}
	return string(append(out, '"'))
}

// run executes a command, and returns an error reply as an error.
func (r *request) run(db uint32, args ...string) (adminapi.Reply, error) {
	var line strings.Builder
	for _, arg := range args {
		line.WriteString(quoteArgument(arg) + " ")
	}
	reply, err := r.api.RunCommand(r.Context(), r.Name, adminapi.RunCommand{DB: db, Command: line.String()})
	if err != nil || reply.Kind != adminapi.ReplyError {
		return reply, err
	}
	status := http.StatusConflict
	if strings.HasPrefix(reply.Value.Text, "NOPERM") {
		status = http.StatusForbidden
	}
	return reply, problem(status, "Nothing was changed, because %s has failed: %s", args[0], adminapi.Unescape(reply.Value.Text))
}

// keyEdit is the form that edits a value, or one item of it.
type keyEdit struct {
	*form
	editor keyEditor
	key    keyRef
	item   []string // One element if the editor has an item.
	isJSON bool
	stored string // The value that load has read.
}

func editKey(r *request) *form {
	q := r.URL.Query()
	key, err := r.parseKeyRef()
	kind := cmp.Or(q.Get("type"), adminapi.TypeString)
	e := &keyEdit{editor: keyEditors()[kind], key: key, isJSON: kind == adminapi.TypeJSON}
	if e.editor.read == "" {
		err = problem(http.StatusBadRequest, "A key of this type can't be edited here. Use the prompt.")
	}
	what := fmt.Sprintf("the key “%s” in database %d", key.name, key.db)
	if e.editor.item != "" {
		e.item = []string{adminapi.Unescape(q.Get("item"))}
		what = fmt.Sprintf("the %s “%s” of %s", e.editor.item, adminapi.Escape(e.item[0]), what)
	}
	value := &field{Name: "value", Label: cmp.Or(e.editor.label, "Value"), Kind: "lines", Help: `\xHH stands for one byte, such as \x0d for a carriage return or \x5c for a backslash.`}
	switch {
	case e.isJSON:
		value.Help = "The document is stored without its indentation. " + value.Help
	case kind == adminapi.TypeSortedSet:
		value.Kind, value.Help = "", ""
	}
	e.form = &form{
		Title: "Edit " + strings.ToLower(value.Label), Button: "Save", Cancel: r.namespaceURL("keys", "value") + key.query(),
		Effects: []string{"This changes " + what + ", and keeps its expiry. Nothing is saved if it has changed in the meantime."},
		Fields:  []*field{value, {Name: "digest", Kind: "hidden"}},
		load: func() error {
			if err != nil {
				return err
			}
			return e.read(r)
		},
		submit: func() error { return e.save(r) },
	}
	return e.form
}

func (e *keyEdit) read(r *request) error {
	reply, err := r.run(e.key.db, append([]string{e.editor.read, adminapi.Unescape(e.key.name)}, e.item...)...)
	switch {
	case err != nil:
		return err
	case reply.Value == nil:
		return gone(cmp.Or(e.editor.item, "key"))
	case reply.Value.Truncated:
		return problem(http.StatusUnprocessableEntity, "This value has %s, and the console edits at most 16 KiB. Use a Redis client.", size(reply.Value.Bytes))
	}
	e.stored = adminapi.Unescape(reply.Value.Text)
	e.field("value").Value, e.field("digest").Value = reply.Value.Text, digest(e.stored)
	if e.isJSON {
		if indented, ok := indentJSON([]byte(e.stored), editedIndentMax); ok {
			e.field("value").Value = adminapi.EscapeLines(indented)
		}
	}
	return nil
}

func (e *keyEdit) save(r *request) error {
	// Browsers send each line break as CRLF. The value's own carriage returns are written as \x0d.
	text := adminapi.Unescape(strings.ReplaceAll(e.field("value").Value, "\r\n", "\n"))
	if e.isJSON {
		var compact bytes.Buffer
		if err := json.Compact(&compact, []byte(text)); err != nil {
			return invalid("value", fmt.Errorf("this is not valid JSON: %w", err))
		}
		text = compact.String()
	}
	changed := problem(http.StatusConflict, "The value has changed since you opened this page, so nothing was saved. Copy your text, go back, and edit the new value.")
	switch {
	case text == e.stored: // The form may have been submitted twice.
	case e.field("digest").Value != digest(e.stored):
		return changed
	default:
		reply, err := r.run(e.key.db, e.editor.compareAndSet(adminapi.Unescape(e.key.name), e.item, e.stored, text)...)
		switch {
		case statusOf(err) == http.StatusRequestEntityTooLarge:
			return invalid("value", fmt.Errorf("with its escapes, this is larger than the %s of a request: use a Redis client", size(adminapi.BodyBytesMax)))
		case err != nil:
			return err
		case reply.Kind == adminapi.ReplyNull:
			return changed
		}
	}
	return r.redirectWithNotice(e.Cancel, adminapi.Change{}, "The %s is saved.", strings.ToLower(e.editor.label))
}

// gone returns the error for a missing key, or for a missing item of one.
func gone(what string) error {
	return problem(http.StatusNotFound, "The %s was not found: it may have expired or been deleted. Nothing was changed.", what)
}

// changeKey runs a command that replies with 0 if its key, which is the first argument, is missing.
func (r *request) changeKey(key keyRef, command string, args ...string) error {
	reply, err := r.run(key.db, append([]string{command, adminapi.Unescape(key.name)}, args...)...)
	if err == nil && reply.Value.Text == "0" {
		return gone("key")
	}
	return err
}

func expireKey(r *request) *form {
	key, keyErr := r.parseKeyRef()
	f := &form{
		Title: "Set expiry", Button: "Set expiry", Cancel: r.namespaceURL("keys", "value") + key.query(),
		Effects: []string{fmt.Sprintf("The key “%s” in database %d is deleted when its time to live has passed. This replaces its present expiry.", key.name, key.db)},
		Fields:  []*field{{Name: "ttl", Label: "Time to live", Example: "1h", Help: "From now on, such as 90s, 12h or 30d. Type “never” to remove the expiry."}},
		load:    func() error { return keyErr },
	}
	f.submit = func() error {
		if strings.EqualFold(f.value("ttl"), "never") {
			reply, err := r.run(key.db, "PERSIST", adminapi.Unescape(key.name))
			if err == nil && reply.Value.Text == "0" { // The key is missing, or had no expiry.
				_, err = r.api.KeyValue(r.Context(), r.Name, key.db, key.name, "")
			}
			if err != nil {
				return err
			}
			return r.redirectWithNotice(f.Cancel, adminapi.Change{}, "The key has no expiry now.")
		}
		ttl, err := units.ParseDuration(f.value("ttl"))
		if err != nil || ttl < time.Second {
			return invalid("ttl", errors.New("give a duration of at least 1s, such as 12h, or “never”"))
		}
		if err := r.changeKey(key, "PEXPIRE", strconv.FormatInt(ttl.Milliseconds(), 10)); err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, adminapi.Change{}, "The key expires in %s.", duration(ttl))
	}
	return f
}

func deleteKey(r *request) *form {
	key, keyErr := r.parseKeyRef()
	return &form{
		Title: "Delete key", Button: "Delete key", Danger: true, Cancel: r.namespaceURL("keys", "value") + key.query(),
		Effects: []string{fmt.Sprintf("The key “%s” in database %d is deleted with its whole value. Only a restore to an earlier moment brings it back.", key.name, key.db)},
		load:    func() error { return keyErr },
		submit: func() error {
			if err := r.changeKey(key, "UNLINK"); err != nil {
				return err
			}
			crumbs := r.breadcrumb(keySearch{DB: key.db}, key.name)
			return r.redirectWithNotice(crumbs[len(crumbs)-1].URL, adminapi.Change{}, "The key is deleted.")
		},
	}
}
