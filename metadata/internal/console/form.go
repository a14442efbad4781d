package console

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// appliedWait is how long a change waits for the data nodes to apply it. Those that lag are named in the notice.
const appliedWait = 3 * time.Second

// form is a page that explains one change, and makes it when submitted. Building a form must not call the API, so that
// the user's input can be shown again while the API is failing.
type form struct {
	Title   string
	Effects []string // What the change will do, one paragraph each.
	Fields  []*field
	Button  string
	Confirm string // For a destructive change, the name that the user has to type.
	Danger  bool   // The change is destructive, but too small to need Confirm.
	Cancel  string // The page to return to without the change.

	FoldTitle string // The summary of the details element that holds the folded fields.

	// load, if not nil, fills in the fields' present values and whatever else needs the API.
	load func() error
	// submit makes the change and writes the response, unless it fails.
	submit func() error
	// dryRun, if not nil, says what submit would do with the fields' values.
	dryRun       func() (dryRunResult, error)
	DryRunResult *dryRunResult

	Key         string // The Idempotency-Key, so that a form that is submitted twice has one effect.
	NamespaceID string // The id of the namespace that had the name when the form was first shown.
	Action      string // The form's own URL.
	Err         error  // An error that belongs to no field.
	SignedOut   bool
	Unusable    bool // The form could not be loaded.
}

// field is an input of a form.
type field struct {
	Name    string // Where possible, the path of the field in the API request, by which the API's errors refer to it.
	Label   string
	Help    string
	Example string
	Kind    string // "lines" or "hidden". The default is one line of text or, with Options, a menu.
	Options []option
	Half    bool // The field shares a row with its neighbour.
	Folded  bool // Few users need the field, so it is in a closed details element below the others.
	Value   string
	Err     error
}

type option struct{ Value, Label string }

func (f *form) field(name string) *field {
	for _, field := range f.Fields {
		if field.Name == name {
			return field
		}
	}
	panic("console: the form has no field " + name)
}

// FoldedFields returns the fields that are in the form's details element.
func (f *form) FoldedFields() (folded []*field) {
	for _, field := range f.Fields {
		if field.Folded {
			folded = append(folded, field)
		}
	}
	return folded
}

// FoldIsOpen reports whether a folded field has an error or a value, which the user must see before submitting the form again.
func (f *form) FoldIsOpen() bool {
	return slices.ContainsFunc(f.FoldedFields(), func(field *field) bool { return field.Err != nil || field.Value != "" })
}

// addNameConfirmationField adds the field in which the user confirms a destructive change.
func (f *form) addNameConfirmationField(name string) {
	f.Confirm, f.Fields = name, append(f.Fields, &field{Name: "confirm", Label: "Type " + adminapi.Escape(name) + " to confirm"})
}

// requireConfirmation is for a change that is destructive only with certain values. Unless the user has typed the name, it adds the
// field for that and returns an error with the reason.
func (f *form) requireConfirmation(r *request, name, reason string) error {
	if r.userTypedName(name) {
		return nil
	}
	f.addNameConfirmationField(name)
	return invalid("confirm", errors.New(reason))
}

// userTypedName reports whether the user has typed this name to confirm a change.
func (r *request) userTypedName(name string) bool {
	typed := strings.TrimSpace(r.PostFormValue("confirm"))
	return typed == name || typed == adminapi.Escape(name)
}

// value returns a submitted field without surrounding spaces.
func (f *form) value(name string) string { return strings.TrimSpace(f.field(name).Value) }

// invalid returns the error for a field whose value can't be converted to an API request.
func invalid(name string, err error) error {
	p := problem(http.StatusUnprocessableEntity, "%v", err)
	p.Errors = []adminapi.ProblemField{{Location: "body." + name}}
	return p
}

// requestOptions returns the options of the form's API request.
func (f *form) requestOptions(more ...adminapi.Option) []adminapi.Option {
	return append(more, adminapi.WithIdempotencyKey(f.Key), adminapi.WaitApplied(appliedWait))
}

// submittedAt returns when this node first received the form with its present key. A duration in a field counts from
// then, so that a retry makes the same API request.
func (f *form) submittedAt(r *request) time.Time {
	const retriesWithin = 10 * time.Minute
	sum, now := sha256.Sum256([]byte(f.Key)), r.console.config.Now()
	at, ok := r.console.submissions.get(string(sum[:]), now, false)
	if !ok {
		at = now
		r.console.submissions.put(tenantOf(*r.Caller), r.Caller.Token.ID, string(sum[:]), at, now, now.Add(retriesWithin))
	}
	return at
}

// serve shows the form, or submits it and shows it again if that fails. failure is the error of request.authorize.
func (f *form) serve(r *request, failure error) error {
	r.Title, f.Action = f.Title, r.currentURL()
	if f.Confirm != "" {
		f.addNameConfirmationField(f.Confirm)
	}
	f.NamespaceID = r.formNamespaceID()
	if failure == nil && f.load != nil {
		failure = f.load()
	}
	switch {
	case r.Method == http.MethodPost:
		failure = f.handlePost(r, failure)
		if failure == nil && !f.isDryRunRequest(r) {
			return nil
		}
	case failure != nil:
		f.Unusable = true
	case f.HasDryRun():
		failure = f.showDryRun(r)
		f.Unusable = failure != nil
	}
	if failure != nil {
		f.showError(failure)
	}
	if f.HasDryRun() && f.Confirm != "" && f.field("confirm").Err != nil {
		f.Err = f.showDryRun(r) // The user is asked to confirm, and must see what.
	}
	// After a refusal the user will send another request, which needs another key. If the outcome is unknown, a retry
	// must have the same key, also if earlier retries have failed for other reasons than their content.
	if status := statusOf(failure); f.Key == "" || status < http.StatusInternalServerError && status != http.StatusUnauthorized && status != http.StatusTooManyRequests {
		f.Key = rand.Text()
	}
	render(r, statusOf(failure), "form", f)
	return nil
}

// handlePost copies the submitted values into the form, and submits it unless there is a reason not to.
func (f *form) handlePost(r *request, failure error) error {
	for _, field := range f.Fields {
		field.Value = r.PostFormValue(field.Name)
		// A menu may lack an option because the form could not be loaded. It must still show the user's choice.
		if field.Value != "" && field.Options != nil && !slices.ContainsFunc(field.Options, func(o option) bool { return o.Value == field.Value }) {
			field.Options = append(field.Options, option{field.Value, adminapi.Escape(field.Value)})
			failure = cmp.Or(failure, invalid(field.Name, errors.New("this choice is not available")))
		}
	}
	f.Key = cmp.Or(r.PostFormValue("key"), rand.Text())
	if err := cmp.Or(failure, r.checkSameNamespace()); err != nil {
		return err
	}
	if f.isDryRunRequest(r) {
		return f.showDryRun(r)
	}
	if f.Confirm != "" && !r.userTypedName(f.Confirm) {
		return invalid("confirm", fmt.Errorf("the text doesn't match the name %s, so nothing was changed", f.Confirm))
	}
	return f.submit()
}

// formNamespaceID returns the id of the namespace for which a form was first shown.
func (r *request) formNamespaceID() string {
	if id := r.PostFormValue("namespace_id"); id != "" || r.Namespace == nil {
		return id
	}
	return strconv.FormatUint(r.Namespace.ID, 10)
}

// checkSameNamespace fails if a form was shown for another namespace than the one that has the name now.
func (r *request) checkSameNamespace() error {
	if r.Namespace != nil && r.formNamespaceID() != strconv.FormatUint(r.Namespace.ID, 10) {
		return problem(http.StatusConflict, "The namespace was deleted or renamed after you opened this page, and another one has its name now. Nothing was changed.")
	}
	return nil
}

// parseForm reads the posted fields. It refuses other encodings, which would look like a form with empty fields.
func (r *request) parseForm() error {
	const encoding = "application/x-www-form-urlencoded"
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); r.Method == http.MethodPost && kind != encoding {
		return problem(http.StatusUnsupportedMediaType, "A form must be sent as %s. Nothing was changed.", encoding)
	}
	err := r.ParseForm()
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return problem(http.StatusRequestEntityTooLarge, "The form is larger than %s. Nothing was changed.", size(formBytesMax))
	}
	return err
}

// showError puts an error beside the first field that it refers to, or else above the form.
func (f *form) showError(err error) {
	f.Err, f.SignedOut = err, statusOf(err) == http.StatusUnauthorized
	if errors.Is(err, adminapi.ErrMaybe) {
		f.Err = errors.New("it is not known whether the change was made. Check before you submit the form again")
	}
	p, ok := errors.AsType[*adminapi.Problem](err)
	if ok && p.Code() == adminapi.CodeRequestReused {
		f.Err = errors.New("this form was already submitted. Check the result of that submission, and submit the form again if you want another change")
		return
	}
	if !ok || len(p.Errors) == 0 || f.Unusable {
		return
	}
	for _, field := range f.Fields {
		own, faulty := "body."+field.Name+".", p.Errors[0].Location+"."
		if field.Kind != "hidden" && (strings.HasPrefix(own, faulty) || strings.HasPrefix(faulty, own)) {
			f.Err, field.Err = nil, err
			return
		}
	}
}

// redirectWithNotice goes to a page that tells the user what a change has done, and which data nodes have not applied it yet.
func (r *request) redirectWithNotice(to string, change adminapi.Change, format string, args ...any) error {
	return r.redirectWith(to, change, notice{Text: fmt.Sprintf(format, args...)})
}

// redirectWith is like redirectWithNotice, for a notice that may be a warning.
func (r *request) redirectWith(to string, change adminapi.Change, n notice) error {
	if lag := lagWarning(change); lag != "" {
		n = notice{Text: n.Text + " " + lag, Warning: true}
	}
	if err := setCookie(r, noticeCookie, n, noticeLife); err != nil {
		return err
	}
	r.redirect(to)
	return nil
}

func lagWarning(change adminapi.Change) string {
	const namesMax = 5 // Keeps the notice within the size of a cookie.
	nodes := change.LaggingNodes
	if len(nodes) == 0 {
		return ""
	}
	names := strings.Join(nodes[:min(len(nodes), namesMax)], ", ")
	if len(nodes) > namesMax {
		names += fmt.Sprintf(" and %d more", len(nodes)-namesMax)
	}
	warning := "The change is stored, but these data nodes have not applied it yet: " + names + "."
	if change.NarrowsAccess {
		warning += " They still allow the access that it ends. If their region is promoted before they have it, make the change again."
	}
	return warning
}
