package console

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const tokensPerPage = 50

type tokensPage struct {
	Tokens []adminapi.Token
	Next   string // The URL of the next page.
	Now    time.Time
}

func listTokens(r *request) error {
	list, err := r.api.TokenPage(r.Context(), r.Name, r.FormValue("after"), tokensPerPage)
	if err != nil {
		return err
	}
	page := tokensPage{Tokens: list.Tokens, Now: r.console.config.Now()}
	if list.Next != "" {
		page.Next = r.currentURL("after", list.Next)
	}
	r.Title, r.Live = "Tokens", true
	render(r, http.StatusOK, "tokens", page)
	return nil
}

func createToken(r *request) *form {
	f := &form{
		Title: "New token", Button: "Create token", Cancel: r.namespaceURL("tokens"),
		Effects: []string{"The next page shows the token's secret once. Atoll stores only its hash."},
		Fields: []*field{
			{Name: "label", Label: "Label", Example: "web-frontend", Help: "Says who uses the token."},
			{Name: "role", Label: "Role", Options: []option{{"read-write", "read-write"}, {"read-only", "read-only"}}},
			{Name: "expires_at", Label: "Lifetime", Example: "unlimited", Help: "Such as 12h or 90d."},
			rulesField(), userField(),
		},
	}
	f.load = func() error {
		owner := option{"owner", "owner: also manages tokens and restores"}
		if role := f.field("role"); !r.May("get-cluster") {
			role.Options = append(role.Options, owner)
			return nil
		}
		cluster, err := r.api.Cluster(r.Context())
		if role := f.field("role"); cluster.DefaultNamespaceID == r.Namespace.ID {
			role.Options = append(role.Options, option{"viewer", "viewer: reads the console and the API"},
				option{"operator", "operator: manages namespaces and tokens"}, option{"admin", "admin: does everything"})
		} else {
			role.Options = append(role.Options, owner)
		}
		return err
	}
	f.submit = func() error {
		in := adminapi.CreateToken{Label: f.value("label"), Role: f.value("role"), Rules: f.value("rules"), User: f.value("user")}
		if text := f.value("expires_at"); text != "" {
			life, err := positiveDuration(text)
			if err != nil {
				return invalid("expires_at", err)
			}
			in.ExpiresAt = new(f.submittedAt(r).Add(life))
		}
		created, err := r.api.CreateToken(r.Context(), r.Name, in, f.requestOptions()...)
		if err == nil {
			showSecret(r, "Token created", *r.Namespace, created.Token, created.Change)
		}
		return err
	}
	return f
}

func rulesField() *field {
	return &field{Name: "rules", Label: "Rules", Example: "-@dangerous ~cache:*", Help: "In Redis' ACL syntax. They narrow the role read-write or read-only."}
}

func userField() *field {
	return &field{Name: "user", Label: "User name", Example: "none", Help: "For clients that send AUTH name secret."}
}

func editToken(r *request) *form {
	f := &form{
		Title: "Edit token", Button: "Save token", Cancel: r.namespaceURL("tokens"),
		Effects: []string{"New rules apply to its open connections too."},
		Fields:  []*field{{Name: "label", Label: "Label", Help: "Says who uses the token."}, rulesField(), userField(), {Name: "revision", Kind: "hidden"}},
	}
	var present adminapi.Token
	f.load = func() error {
		t, err := f.loadToken(r)
		present, f.field("revision").Value = t, strconv.FormatUint(t.ModifiedRevision, 10)
		f.field("label").Value, f.field("rules").Value, f.field("user").Value = t.Label, t.Rules, t.User
		return err
	}
	f.submit = func() error {
		in := adminapi.UpdateToken{Label: new(f.value("label"))}
		if f.value("rules") != present.Rules || f.value("user") != present.User { // A cluster that is being upgraded refuses them.
			in.Rules, in.User = new(f.value("rules")), new(f.value("user"))
		}
		revision, err := strconv.ParseUint(f.value("revision"), 10, 64)
		if err != nil {
			revision = present.ModifiedRevision
		}
		updated, err := r.api.UpdateToken(r.Context(), r.Name, r.PathValue("id"), in, f.requestOptions(adminapi.WithIfMatch(revision))...)
		if statusOf(err) == http.StatusPreconditionFailed {
			f.field("revision").Value = strconv.FormatUint(present.ModifiedRevision, 10)
			return problem(http.StatusConflict, "The token was changed after you opened this page, so nothing was saved. Submit the form again to overwrite that change, or go back to see it.")
		}
		if err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, updated.Change, "The token %s is saved.", updated.Token.ID)
	}
	return f
}

func positiveDuration(text string) (time.Duration, error) {
	d, err := units.ParseDuration(text)
	if err == nil && d <= 0 {
		err = errors.New("the duration must be more than zero")
	}
	return d, err
}

// loadToken adds a description of the page's token to a form, and returns the token.
func (f *form) loadToken(r *request) (adminapi.Token, error) {
	t, err := r.api.Token(r.Context(), r.Name, r.PathValue("id"))
	if statusOf(err) == http.StatusNotFound && r.Method == http.MethodPost { // The API knows whether this is a retry.
		return t, nil
	}
	if err != nil {
		return t, err
	}
	about := fmt.Sprintf("The %s token %s", t.Role, t.ID)
	if t.Label != "" {
		about += " (" + adminapi.Escape(t.Label) + ")"
	}
	about += " has " + plural(t.Connections, "open connection") + "."
	if t.ID == r.Caller.Token.ID {
		about += " You are signed in with this token, so your session ends when the token does."
	}
	f.Effects = append([]string{about}, f.Effects...)
	return t, nil
}

func rotateToken(r *request) *form {
	f := &form{
		Title: "Rotate token", Button: "Rotate token", Confirm: r.Name, Cancel: r.namespaceURL("tokens"),
		Effects: []string{"A new token with the same role replaces it, and the next page shows its secret once. Clients that still use the old token after the overlap are disconnected."},
		Fields:  []*field{{Name: "overlap_ms", Label: "Overlap", Value: "1h", Help: "How long the old token stays valid, such as 10m or 7d. With 0s it ends at once."}},
	}
	f.load = func() error {
		_, err := f.loadToken(r)
		return err
	}
	f.submit = func() error {
		overlap, err := units.ParseDuration(f.value("overlap_ms"))
		if err != nil {
			return invalid("overlap_ms", err)
		}
		created, err := r.api.RotateToken(r.Context(), r.Name, r.PathValue("id"), adminapi.RotateToken{OverlapMs: overlap.Milliseconds()}, f.requestOptions()...)
		if err == nil {
			showSecret(r, "Token rotated", *r.Namespace, created.Token, created.Change)
		}
		return err
	}
	return f
}

func revokeToken(r *request) *form {
	f := &form{
		Title: "Revoke token", Button: "Revoke token", Confirm: r.Name, Cancel: r.namespaceURL("tokens"),
		Effects: []string{"Its connections are closed, and it never works again."},
	}
	f.load = func() error {
		_, err := f.loadToken(r)
		return err
	}
	f.submit = func() error {
		change, err := r.api.RevokeToken(r.Context(), r.Name, r.PathValue("id"), f.requestOptions()...)
		if err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, change, "The token %s is revoked.", r.PathValue("id"))
	}
	return f
}
