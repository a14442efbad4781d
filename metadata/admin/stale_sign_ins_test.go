package admin

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestP3SignInsEndWithTheirIssuer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, format := range []uint64{feature.PersonFingerprint.Format() - 1, feature.PersonFingerprint.Format()} {
			w := newWorldOf(t, format)
			w.setTeam("acme", "shop")
			for _, issuer := range w.startIssuers() {
				w.succeeds(w.setRuleOf(issuer.name))
				for _, bearer := range w.bobsBearers(issuer) {
					w.tokenBy(bearer, "acme", adminapi.CreateToken{Label: clitoken.LabelCLI, ExpiresAt: new(time.Now().Add(time.Hour))})
				}
			}
			recorded := feature.PersonFingerprint.EnabledAt(format)
			for i, original := range w.issuers.WithDefault(w.signIn) {
				for name, c := range map[string]struct {
					change func(*signin.Config)
					ends   bool
				}{
					"a further audience": {func(c *signin.Config) { c.Audiences = []string{"more"} }, false},
					"another name":       {func(c *signin.Config) { c.Name = "other" }, true},
					"another URL":        {func(c *signin.Config) { c.Issuer += "/other" }, recorded || original.Name != ""},
					"another client":     {func(c *signin.Config) { c.ClientID = "other" }, recorded},
				} {
					issuers := w.issuers.WithDefault(w.signIn)
					issuers[i] = &signin.Provider{Config: original.Config}
					c.change(&issuers[i].Config)
					want := 0
					if c.ends {
						want = 5 // Two sessions and three tokens.
					}
					if got := len(w.State().StaleSignIns(issuers.Admits)); got != want {
						t.Errorf("format %d: %s for the issuer %q ends %d, want %d", format, name, original.Name, got, want)
					}
				}
			}
		}
	})
}
