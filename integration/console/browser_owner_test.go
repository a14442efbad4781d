package console

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestBrowserOwner(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	browserRunAll(t, cluster.StartServer(t), map[string]func(*browserTenant){"rules": browserOwnerRules, "recovery": browserOwnerRecovery})
}

func (b *browserTenant) signInAsOwner() {
	b.signIn(httpToken(b.T, b.node, b.name, "owner").Secret)
	b.seeNo("Settings", "Change limits")
}

func browserOwnerRules(b *browserTenant) {
	b.signInAsOwner()
	b.follow("Tokens", "New token")
	b.fill("Label", "cache", "User name", "web", "Rules", "-flushall +<b>")
	b.follow("Create token")
	b.see(`rule "+<b>"`)
	b.fill("Rules", "-@dangerous ~cache:* %R~config:* &events.*")
	b.checkAppearance("owner-new-token")
	b.follow("Create token")
	secret := b.text("#secret")
	tokens, err := b.node.Admin().Tokens(b.Context(), b.name)
	cluster.Must(b.T, err)
	id := tokens[slices.IndexFunc(tokens, func(t adminapi.Token) bool { return t.User == "web" })].ID
	b.follow("Tokens")
	b.see("-@dangerous ~cache:* %R~config:* &events.*", "User web")
	b.checkAppearance("owner-tokens")

	b.follow("Edit " + id)
	_, err = b.node.Admin().UpdateToken(b.Context(), b.name, id, adminapi.UpdateToken{Rules: new("-@write")})
	cluster.Must(b.T, err)
	b.fill("Rules", "-dbsize")
	b.follow("Save token")
	b.see("was changed after you opened this page")
	b.checkAppearance("owner-edit-token")
	b.follow("Save token")
	b.see("is saved")
	cluster.WaitFor(b.T, func() bool {
		_, err := b.node.Do(b.Context(), secret, "DBSIZE")
		return err != nil && strings.Contains(err.Error(), "NOPERM")
	})
}

func browserOwnerRecovery(b *browserTenant) {
	b.signInAsOwner()
	b.redis("SET", "k", "then")
	_, err := b.node.Do(b.Context(), b.node.AdminToken(), "SAVE")
	cluster.Must(b.T, err)
	at := cluster.MomentBetween()
	b.redis("SET", "k", "later")
	b.redis("FLUSHALL")
	b.follow("Recovery")
	b.followFirst("Undo")
	b.confirm(b.name, "Undo the flush")
	browserWant(b.browser, "the value", b.redis("GET", "k"), "later")
	b.follow("Restore…")
	b.seeNo("Target namespace")
	b.fill("Moment", at.UTC().Format(time.RFC3339Nano))
	b.confirm(b.name, "Start restore")
	b.see("is done, with 1 key")
	b.checkAppearance("owner-recovery")
	browserWant(b.browser, "the value", b.redis("GET", "k"), "then")
}
