package admin

import (
	"testing"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// A node of 0.3.0 would allow such a token nothing.
func TestDenyingAbsentCommandsWaitsForTheUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const rules = "+@all -migrate"
		for _, format := range []uint64{4, 5} {
			w := newWorldOf(t, format)
			w.must(&raftfsm.CreateNamespace{Name: "acme"})
			made, err := w.client.CreateToken(t.Context(), "acme", adminapi.CreateToken{})
			if err != nil {
				t.Fatal(err)
			}
			_, created := w.client.CreateToken(t.Context(), "acme", adminapi.CreateToken{Rules: rules})
			_, updated := w.client.UpdateToken(t.Context(), "acme", made.Token.ID, adminapi.UpdateToken{Rules: new(rules)})
			_, first := w.client.CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: "new", Token: &adminapi.CreateToken{Rules: rules}})
			for i, err := range []error{created, updated, first} {
				if (err == nil) != (format == 5) || err != nil && codeOf(err) != adminapi.CodeUpgradePending {
					t.Errorf("format %d, request %d: %v", format, i, err)
				}
			}
		}
	})
}
