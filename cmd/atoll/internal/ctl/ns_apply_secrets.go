package ctl

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// loadSecrets reads the secrets that tokens take from files and variables. No error contains a secret.
func (d *manifest) loadSecrets(environ []string) error {
	users := map[string]string{} // the token that uses each secret
	for _, n := range d.Namespaces {
		for i := range n.tokens() {
			t := &n.tokens()[i]
			if err := t.loadSecret(n.dir, environ); err != nil {
				return fmt.Errorf("%s: namespace %q: token %s: %w", n.location, n.Name, t.name(), err)
			}
			user := fmt.Sprintf("token %s of namespace %q", t.name(), n.Name)
			if first, twice := users[t.secret]; twice && t.secret != "" {
				return fmt.Errorf("%s: %s has the same secret as %s", n.location, user, first)
			}
			users[t.secret] = user
		}
	}
	return nil
}

func (t *tokenSpec) loadSecret(dir string, environ []string) error {
	switch {
	case t.SecretFile != "":
		path := t.SecretFile
		if !filepath.IsAbs(path) {
			path = filepath.Join(dir, path)
		}
		f, err := os.Open(path)
		if err == nil {
			defer f.Close()
			t.secret, err = readSecret("it", f)
		}
		if err != nil {
			return fmt.Errorf("secret-file %s: %w", path, config.StripPath(err))
		}
	case t.SecretEnv != "":
		if !variableName.MatchString(t.SecretEnv) {
			return errors.New("secret-env must be the name of an environment variable, without $")
		}
		i := slices.IndexFunc(environ, func(e string) bool { return strings.HasPrefix(e, t.SecretEnv+"=") })
		// Don't print the name, which may be a secret pasted by mistake.
		if i < 0 && t.SecretEnv != strings.ToUpper(t.SecretEnv) {
			return errors.New("secret-env: the variable is not set")
		}
		if i < 0 {
			return fmt.Errorf("secret-env: %s is not set", t.SecretEnv)
		}
		var err error
		if t.secret, err = readSecret(t.SecretEnv, strings.NewReader(environ[i][len(t.SecretEnv)+1:])); err != nil {
			return fmt.Errorf("secret-env: %w", err)
		}
	}
	return nil
}

// newTokenID generates the id for a token whose secret comes from the manifest. A manifest must not undo a revocation,
// and the metadata service only rejects a revoked secret if the create request has an id.
func newTokenID() string { return "tok_" + strings.ToLower(rand.Text()) }

// secretRefusal explains why the metadata service rejected a token whose secret comes from the manifest.
func secretRefusal(t *adminapi.CreateToken, err error) error {
	switch {
	case cli.HasCode(err, adminapi.CodePrecondition):
		return fmt.Errorf("token %q: its secret was revoked: give it another one, or remove the token from the file", t.Label)
	case cli.HasCode(err, adminapi.CodeTokenExists):
		return fmt.Errorf("token %q: its secret is already used by another token, or by one that has expired or was revoked: give it a new secret", t.Label)
	}
	return fmt.Errorf("token %q: %w", t.Label, err)
}

// checkSecrets fails if an existing token has a different secret than the manifest gives it. Secrets can't be read
// back, so checkSecrets tries to create a token with the manifest's secret in a dry run. Because the request has an id,
// the resulting error names the token that already has this secret, even if that token has expired.
func (a *adminCall) checkSecrets(ctx context.Context, want manifest, existing clusterTokens) error {
	_, err := forEachParallel(want.Namespaces, func(n namespaceSpec) error {
		for _, t := range n.tokens() {
			i := slices.IndexFunc(existing.byNamespace[n.Name], func(have adminapi.Token) bool { return isTenantToken(have) && t.matches(have, existing.now) })
			if t.secret == "" || i < 0 {
				continue
			}
			id := existing.byNamespace[n.Name][i].ID
			ctx, cancel := a.withTimeout(ctx)
			_, err := a.client.CreateToken(ctx, n.Name, adminapi.CreateToken{ID: newTokenID(), Secret: t.secret, AllowShort: t.AllowShort}, adminapi.DryRun())
			cancel()
			switch {
			case secretBelongsTo(err, id):
			// The secret is unused, belongs to another token, or was revoked.
			case err == nil, cli.HasCode(err, adminapi.CodeTokenExists), cli.HasCode(err, adminapi.CodePrecondition):
				return fmt.Errorf("%s: token %s exists with another secret: correct the secret that the file refers to, or change the token's secret with atoll token rotate %s %s --secret -",
					n.location, t.name(), n.Name, id)
			case cli.HasCode(err, adminapi.CodeForbidden):
				fmt.Fprintf(a.Stderr, "atoll: %s: the secret of token %s was not compared: %v\n", n.Name, t.name(), err)
			default:
				return fmt.Errorf("%s: compare the secret of token %s: %w", n.location, t.name(), err)
			}
		}
		return nil
	})
	return err
}

// secretBelongsTo reports whether the creation of a token was refused because the token with this id has the secret already. Released
// servers name that token only in the message, which raftfsm writes in checkTokenRestorable. No token id contains another.
func secretBelongsTo(err error, id string) bool {
	return cli.HasCode(err, adminapi.CodeTokenExists) && strings.Contains(err.Error(), id)
}

// checkNewNamespaceSecrets uses dry runs to check that the metadata service accepts the manifest's secrets for a namespace
// that doesn't exist yet.
func (a *adminCall) checkNewNamespaceSecrets(ctx context.Context, s applyStep) error {
	for _, t := range s.tokens {
		if t.create == nil || t.create.Secret == "" {
			continue
		}
		request, token := *s.create, *t.create
		token.ID, request.Token = "", &token
		ctx, cancel := a.withTimeout(ctx)
		_, err := a.client.CreateNamespace(ctx, request, adminapi.DryRun())
		cancel()
		if err != nil {
			return secretRefusal(&token, err)
		}
	}
	return nil
}
