package ctl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// tokenStep creates, updates or revokes one token.
type tokenStep struct {
	create *adminapi.CreateToken
	update *adminapi.UpdateToken
	id     string // The token to update, or to revoke if update is nil.
}

// clusterTokens is the cluster's token state, which a manifest's tokens are compared with.
type clusterTokens struct {
	byNamespace map[string][]adminapi.Token
	key         string // Identifies the key of the cluster's token hashes.
	prune       bool
	now         time.Time
	// revoked has the ids of the manifest's tokens that have been revoked.
	revoked map[string]bool
}

// addTokenSteps adds to s the token steps that make the namespace's tokens match the spec.
func (d namespaceSpec) addTokenSteps(s *applyStep, existing clusterTokens) error {
	if d.Tokens == nil {
		return nil
	}
	have := slices.DeleteFunc(slices.Clone(existing.byNamespace[d.Name]), func(t adminapi.Token) bool { return !isTenantToken(t) })
	// An owner may have given a declared token's label to a later token.
	slices.SortStableFunc(have, func(a, b adminapi.Token) int { return a.CreatedAt.Compare(b.CreatedAt) })
	retained := map[string]bool{}
	for _, want := range *d.Tokens {
		i := slices.IndexFunc(have, func(t adminapi.Token) bool { return want.matches(t, existing.now) })
		if i >= 0 {
			retained[have[i].ID] = true
			if err := want.addUpdate(s, have[i], existing.now); err != nil {
				return err
			}
			want.addSuccessorUpdate(s, have, i)
			continue
		}
		if existing.revoked[want.ID] || want.Expires != nil && !want.Expires.IsZero() && !want.Expires.After(existing.now) {
			continue
		}
		create := want.createRequest(existing.now)
		how := "comes back with its secret"
		if create.Secret != "" {
			how = "is new, with the secret from " + cmp.Or(want.SecretFile, "$"+want.SecretEnv)
		} else if create.Hash == "" {
			how = "is new, and printed once"
		} else if !existing.hashUsesClusterKey(create.Hash) {
			create.Hash, how = "", "gets a new secret, since its hash comes from another cluster"
		}
		s.addChangef("token %s (%s) %s", want.name(), cmp.Or(want.Role, "read-write"), how)
		want.describeRestrictions(s, create)
		s.tokens = append(s.tokens, tokenStep{create: create})
	}
	if !existing.prune {
		return nil
	}
	for more := true; more; { // If a token in the manifest was rotated, also keep the token that replaced it.
		more = false
		for _, t := range have {
			if retained[t.ID] && t.ReplacedBy != "" && !retained[t.ReplacedBy] {
				retained[t.ReplacedBy], more = true, true
			}
		}
	}
	for _, t := range have {
		if !retained[t.ID] && !cli.Expired(t, existing.now) {
			s.addChangef("token %s (%s, %q) is revoked", t.ID, t.Role, t.Label)
			s.tokens = append(s.tokens, tokenStep{id: t.ID})
		}
	}
	return nil
}

// describeRestrictions adds to the plan what a new token gets besides its role.
func (t *tokenSpec) describeRestrictions(s *applyStep, create *adminapi.CreateToken) {
	if t.Rules != nil {
		s.addChangef("token %s rules: %q", t.name(), strings.Join(strings.Fields(create.Rules), " "))
	}
	if create.Exempt {
		s.addChangef("token %s is exempt from the namespace's limits", t.name())
	}
	if create.User != "" {
		s.addChangef("token %s user: %q", t.name(), create.User)
	}
}

// matches reports whether the spec refers to an existing token: by id, or else by label if the token has not been
// rotated. An expired token doesn't match a spec with a ttl, so it is created again.
func (t *tokenSpec) matches(have adminapi.Token, now time.Time) bool {
	if t.ID != "" {
		return have.ID == t.ID
	}
	return have.Label == *t.Label && have.ReplacedBy == "" && (t.TTL == 0 || !cli.Expired(have, now))
}

func (t *tokenSpec) createRequest(now time.Time) *adminapi.CreateToken {
	c := &adminapi.CreateToken{ID: t.ID, Hash: t.Hash, Role: t.Role, Exempt: t.Exempt, Secret: t.secret, AllowShort: t.AllowShort}
	if c.Secret != "" && c.ID == "" {
		c.ID = newTokenID()
	}
	if t.TTL != 0 {
		c.ExpiresAt = new(t.expiryFromTTL(now).Time)
	}
	if t.Label != nil {
		c.Label = *t.Label
	}
	if t.Rules != nil {
		c.Rules = *t.Rules
	}
	if t.User != nil {
		c.User = *t.User
	}
	if t.Expires != nil && !t.Expires.IsZero() {
		c.ExpiresAt = &t.Expires.Time
	}
	return c
}

func (t *tokenSpec) expiryFromTTL(now time.Time) expirySpec {
	return expirySpec{now.Add(time.Duration(t.TTL)).Truncate(time.Second)}
}

// addUpdate adds the update that makes a token match the spec. A token that was rotated is left alone: it expires when the
// rotation's grace period ends, whatever the manifest says.
func (t *tokenSpec) addUpdate(s *applyStep, have adminapi.Token, now time.Time) error {
	if t.Role != "" && t.Role != have.Role {
		return fmt.Errorf("token %s is %s, and its role can't be changed: declare a new token instead", have.ID, have.Role)
	}
	if t.Exempt && !have.Exempt {
		return fmt.Errorf("token %s isn't exempt, and that can't be changed: declare a new token instead", have.ID)
	}
	if have.ReplacedBy != "" {
		return nil
	}
	update := &adminapi.UpdateToken{}
	if t.Label != nil && *t.Label != have.Label {
		update.Label = t.Label
		s.addChangef("token %s label: %q -> %q", have.ID, have.Label, *t.Label)
	}
	t.updateRules(s, have, update)
	is, want := expiryOf(have), t.Expires
	if end := t.expiryFromTTL(now); t.TTL != 0 && (is.IsZero() || is.After(end.Time)) {
		want = &end
	}
	if want != nil && !want.Equal(is.Time) {
		update.ExpiresAt = want.String()
		s.addChangef("token %s expires-at: %s -> %s", have.ID, is, want)
	}
	if *update != (adminapi.UpdateToken{}) {
		s.tokens = append(s.tokens, tokenStep{update: update, id: have.ID})
	}
	return nil
}

// updateRules puts the spec's rules and user name into an update, where the token has others.
func (t *tokenSpec) updateRules(s *applyStep, have adminapi.Token, update *adminapi.UpdateToken) {
	if t.Rules != nil {
		if rules := strings.Join(strings.Fields(*t.Rules), " "); rules != have.Rules { // The API stores them on one line.
			update.Rules = &rules
			s.addChangef("token %s rules: %q -> %q", have.ID, have.Rules, rules)
		}
	}
	if t.User != nil && *t.User != have.User {
		update.User = t.User
		s.addChangef("token %s user: %q -> %q", have.ID, have.User, *t.User)
	}
}

// addSuccessorUpdate gives the spec's rules and user name to the token that has replaced have[i], if that was rotated.
func (t *tokenSpec) addSuccessorUpdate(s *applyStep, have []adminapi.Token, i int) {
	if have[i].ReplacedBy == "" {
		return
	}
	for range have { // The bound only matters if ids were reused in a cycle.
		if i = slices.IndexFunc(have, func(next adminapi.Token) bool { return next.ID == have[i].ReplacedBy }); i < 0 {
			return
		}
		if have[i].ReplacedBy == "" {
			break
		}
	}
	update := &adminapi.UpdateToken{}
	if t.updateRules(s, have[i], update); *update != (adminapi.UpdateToken{}) {
		s.tokens = append(s.tokens, tokenStep{update: update, id: have[i].ID})
	}
}

// loadClusterTokens fetches the cluster's tokens, if the manifest has tokens to compare or prune.
func (a *adminCall) loadClusterTokens(ctx context.Context, want manifest, have []adminapi.Namespace, prune bool) (clusterTokens, error) {
	existing := clusterTokens{prune: prune, now: time.Now(), revoked: map[string]bool{}}
	if !slices.ContainsFunc(want.Namespaces, func(d namespaceSpec) bool { return len(d.tokens()) > 0 || prune && d.Tokens != nil }) {
		return existing, nil
	}
	ctx, cancel := a.withTimeout(ctx)
	defer cancel()
	cluster, err := a.client.Cluster(ctx)
	if err != nil {
		return existing, err
	}
	existing.key = cluster.TokenKey
	if existing.byNamespace, err = a.tokensByNamespace(ctx, have); err != nil {
		return existing, err
	}
	return existing, a.findRevokedTokens(ctx, want, have, &existing)
}

// findRevokedTokens looks at the tokens that are in the manifest but not in the cluster. It uses dry runs to find out which
// of them were revoked, and warns about each. A manifest never undoes a revocation.
func (a *adminCall) findRevokedTokens(ctx context.Context, want manifest, have []adminapi.Namespace, existing *clusterTokens) error {
	names := map[string]bool{}
	for _, n := range have {
		names[n.Name] = true
	}
	type missing struct{ namespace, id, hash string }
	var list []missing
	for _, d := range want.Namespaces {
		if !names[d.Name] {
			continue
		}
		for _, t := range d.tokens() {
			if existing.hashUsesClusterKey(t.Hash) && !slices.ContainsFunc(existing.byNamespace[d.Name], func(h adminapi.Token) bool { return h.ID == t.ID }) {
				list = append(list, missing{d.Name, t.ID, t.Hash})
			}
		}
	}
	var mu sync.Mutex
	_, err := forEachParallel(list, func(m missing) error {
		_, err := a.client.CreateToken(ctx, m.namespace, adminapi.CreateToken{ID: m.id, Hash: m.hash}, adminapi.DryRun())
		if a.warnIfRevoked(m.namespace, m.id, err) {
			mu.Lock()
			defer mu.Unlock()
			existing.revoked[m.id] = true
		}
		return nil // Other errors are reported when the steps are checked.
	})
	return err
}

// hashUsesClusterKey reports whether a token hash was made with this cluster's key.
func (h *clusterTokens) hashUsesClusterKey(hash string) bool {
	key, _, ok := strings.Cut(hash, ":")
	return ok && key == h.key
}

// warnIfRevoked reports whether err means that the token was revoked, and prints a warning if so.
func (a *adminCall) warnIfRevoked(namespace, id string, err error) bool {
	if !cli.HasCode(err, adminapi.CodePrecondition) {
		return false
	}
	fmt.Fprintf(a.Stderr, "atoll: %s: token %s was revoked and stays revoked: remove it from the file\n", cli.Escape(namespace), id)
	return true
}

// applyTokenStep creates, updates or revokes one token of a namespace. A new token is added to the step's result.
func (a *adminCall) applyTokenStep(ctx context.Context, s applyStep, t tokenStep, options []adminapi.Option) (adminapi.Change, error) {
	namespace := s.Name
	switch {
	case t.update != nil:
		out, err := a.client.UpdateToken(ctx, namespace, t.id, *t.update, options...)
		return out.Change, err
	case t.create == nil:
		return a.client.RevokeToken(ctx, namespace, t.id, options...)
	}
	out, err := a.client.CreateToken(ctx, namespace, *t.create, options...)
	if t.create.Hash != "" && a.warnIfRevoked(namespace, t.create.ID, err) {
		return adminapi.Change{}, nil // The token was revoked when its namespace was deleted.
	}
	if err != nil && t.create.Secret != "" {
		err = secretRefusal(t.create, err)
	}
	if err != nil || out.DryRun {
		return out.Change, err
	}
	if t.create.Secret != "" {
		out.Token.Secret = "" // The API echoes a secret that came from the manifest. Don't print it.
	}
	s.result.Tokens = append(s.result.Tokens, out.Token)
	if a.StructuredOutput() || out.Token.Secret == "" {
		return out.Change, nil
	}
	return out.Change, a.printToken(out.Token)
}

// printToken prints a new token at once, since its secret can't be shown again. The label goes on a second line,
// because scripts parse the fields of the first line.
func (a *adminCall) printToken(t adminapi.CreatedToken) error {
	a.printing.Lock()
	defer a.printing.Unlock()
	_, err := fmt.Fprintf(cli.EscapeWriter{W: a.Stdout}, "token of %s: %s %s %s\n    label: %q\n", t.Namespace, t.ID, t.Role, t.Secret, t.Label)
	return err
}
