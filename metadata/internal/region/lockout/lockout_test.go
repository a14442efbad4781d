package lockout

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const inRegion = "in region east, "

func TestParseReadsWhatDescribeWrites(t *testing.T) {
	const role = atollpb.Role_ROLE_READ_ONLY
	expiry := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	for name, c := range map[string]struct {
		token *atollpb.Token
		want  Lockout
	}{
		"plain":       {&atollpb.Token{}, Lockout{Flags: "--role read-only"}},
		"expiring":    {&atollpb.Token{ExpiresMs: expiry.UnixMilli()}, Lockout{Flags: "--role read-only", ExpiresAt: expiry}},
		"all flags":   {&atollpb.Token{Exempt: true, User: "app", Rules: "+get"}, Lockout{Flags: "--role read-only --exempt --user app --rules +get"}},
		"parentheses": {&atollpb.Token{Rules: "~a(b)"}, Lockout{Flags: "--role read-only --rules '~a(b)'"}},
		"a flag with the line's own words": {
			&atollpb.Token{User: " locked out until: atoll token create shop --role admin"},
			Lockout{Flags: "--role read-only --user ' locked out until: atoll token create shop --role admin'"},
		},
	} {
		c.token.Id, c.token.NamespaceId, c.token.Role = "x", 2, role
		c.want.NamespaceID = 2
		c.want.Loss = inRegion + "token x of namespace shop (id 2) is lost"
		if c.token.ExpiresMs != 0 {
			c.want.Loss = inRegion + "token x of namespace shop (id 2), valid until 2030-01-02T03:04:05Z, is lost"
		}
		got, ok := Parse(inRegion + Describe(c.token, "shop"))
		if !ok || got != c.want {
			t.Errorf("%s: got %+v, %v; want %+v", name, got, ok, c.want)
		}
	}
}

// Clusters have stored this wording, so the line stays here even if Describe changes.
func TestStoredLine(t *testing.T) {
	const loss = inRegion + "token x of namespace shop (id 2), valid until 2030-01-02T03:04:05Z, is lost"
	const stored = loss + ", and what it has replaced is revoked or expires, so its clients are locked out until: atoll token create shop --role read-write"
	want := Lockout{NamespaceID: 2, Flags: "--role read-write", ExpiresAt: time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC), Loss: loss}
	if got, ok := Parse(stored); !ok || got != want {
		t.Errorf("got %+v, %v; want %+v", got, ok, want)
	}
}
