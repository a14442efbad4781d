package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/kvrocks"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// The labels of the tokens that the import creates. By these labels, a later run recognizes the namespaces that it
// imported, even if a token has changed at the source.
const (
	labelKvrocks  = "from Kvrocks"
	labelNewToken = "in place of Kvrocks' token"
)

// migration is the import of one Kvrocks namespace into one Atoll namespace.
type migration struct {
	from     kvrocks.Namespace
	to       string
	newToken bool // The namespace gets a generated token instead of its Kvrocks token.
	*destination
	target *importer.Target

	plan       string
	needsToken bool // the existing namespace lacks the token
	refusal    error
	hasKeys    bool // The destination has keys that are not from an unfinished Kvrocks import.
	ending     bool // An earlier run had copied everything, and was making the namespaces writable.
}

// The actions that a migration may plan. They are printed in the TO DO column.
const (
	planCreate   = "create"
	planToken    = "add the token"
	planContinue = "go on"
	planUse      = "use it, it is empty"
	planReplace  = "empty it"
	planDone     = "nothing, it is open"
	planLate     = "nothing, it is newer than the import"
)

// planMigrations chooses the action for each namespace, and returns all obstacles as one error.
func planMigrations(ctx context.Context, admin *adminapi.Client, migrations []*migration, replace bool) error {
	list, err := admin.Namespaces(ctx)
	if err != nil {
		return err
	}
	for _, m := range migrations {
		m.plan = planCreate
		if slices.ContainsFunc(list, func(n adminapi.Namespace) bool { return n.Name == m.to }) {
			m.refusal = m.planForExisting(ctx, replace)
		} else if _, err := admin.CreateNamespace(ctx, m.createRequest(), adminapi.DryRun()); err != nil {
			m.refusal = fmt.Errorf("%w (%s)", err, m.suggestFlag(ctx))
		}
	}
	var refusals []error
	ending := slices.ContainsFunc(migrations, func(m *migration) bool { return m.ending })
	for _, m := range migrations {
		switch {
		case ending && m.hasKeys:
			m.plan = planDone
		case ending && m.plan == planCreate:
			m.plan = planLate
		case m.refusal != nil:
			refusals = append(refusals, fmt.Errorf("%s: %w", m.from.Name, m.refusal))
		}
	}
	return errors.Join(refusals...)
}

// suggestFlag suggests a flag for a namespace that Atoll refused to create: --rename if the name is the problem, and
// otherwise --new-token.
func (m *migration) suggestFlag(ctx context.Context) string {
	if _, err := m.admin.CreateNamespace(ctx, adminapi.CreateNamespace{Name: m.to}, adminapi.DryRun()); err != nil {
		return fmt.Sprintf("--rename %q imports it under another name", m.from.Name+"=NEW")
	}
	return fmt.Sprintf("--new-token %q gives it a new token", m.from.Name)
}

// createRequest returns the request that creates the namespace. It sets IgnoreSelect, since SELECT changes nothing in
// Kvrocks and all data is in database 0.
func (m *migration) createRequest() adminapi.CreateNamespace {
	token := &adminapi.CreateToken{Secret: m.from.Token, Label: labelKvrocks, AllowShort: true}
	if m.newToken || m.from.Token == "" {
		token = &adminapi.CreateToken{Label: labelNewToken}
	}
	return adminapi.CreateNamespace{Name: m.to, IgnoreSelect: true, Token: token}
}

// importedTokens returns the tokens that imports have made for the namespace, the newest last.
func (m *migration) importedTokens(ctx context.Context) ([]adminapi.Token, error) {
	list, err := m.admin.Tokens(ctx, m.to)
	list = slices.DeleteFunc(list, func(t adminapi.Token) bool { return t.Label != labelKvrocks && t.Label != labelNewToken })
	slices.SortFunc(list, func(a, b adminapi.Token) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return list, err
}

// planForExisting plans the import into a namespace that already exists. The namespace may come from an earlier run, be empty,
// or hold unrelated data.
func (m *migration) planForExisting(ctx context.Context, replace bool) error {
	tokens, err := m.importedTokens(ctx)
	if err != nil {
		return err
	}
	accepted, err := m.checkToken(ctx, tokens)
	if err != nil {
		return err
	}
	if m.plan = planUse; m.needsToken {
		m.plan = planToken
	}
	if accepted || len(tokens) > 0 || m.to == kvrocks.Default {
		err = m.inspectTarget(ctx)
	} else {
		// Don't create a token in an unrelated namespace just to count its keys. The reported usage may miss keys
		// written in the last second, but then the data node rejects the import.
		var n adminapi.Namespace
		n, err = m.admin.Namespace(ctx, m.to)
		m.hasKeys = err == nil && n.Usage != nil && n.Usage.Keys != nil && *n.Usage.Keys > 0
	}
	switch {
	case err != nil || !m.hasKeys:
		return err
	case replace:
		m.plan = planReplace
		return nil
	}
	return fmt.Errorf("the namespace %s exists and has keys: --replace deletes them first, --rename %s=NEW imports it under another name", m.to, m.from.Name)
}

// checkToken sets needsToken, and reports whether the namespace accepts the source's token already.
func (m *migration) checkToken(ctx context.Context, made []adminapi.Token) (accepted bool, err error) {
	m.needsToken = false
	if m.newToken || m.from.Token == "" {
		m.needsToken = m.newToken && !slices.ContainsFunc(made, func(t adminapi.Token) bool { return t.Label == labelNewToken })
		return false, nil
	}
	c, err := m.dialWithoutAuth(ctx)
	if err != nil {
		return false, err
	}
	defer func() { _ = c.Close() }()
	if _, err = c.Do(ctx, "AUTH", m.to, m.from.Token); err == nil || !strings.HasPrefix(err.Error(), "WRONGPASS") {
		return err == nil, err
	}
	if _, err := c.Do(ctx, "AUTH", "default", m.from.Token); err == nil {
		return false, fmt.Errorf("its token belongs to another namespace here (--new-token %q gives it a new token)", m.from.Name)
	}
	m.needsToken = true
	return false, nil
}

// inspectTarget asks a data node whether the namespace has an unfinished Kvrocks import, and if not, whether it has keys.
func (m *migration) inspectTarget(ctx context.Context) error {
	begun, ending, hasKeys := false, true, false
	err := importer.ForEachShard(ctx, m.dial, func(_ importer.Shard, c *importer.Conn) error {
		positions, err := importer.Positions(ctx, c)
		if err != nil {
			return err
		}
		if position, ok := positions[kvrocksImport]; ok {
			begun, ending = true, ending && kvrocks.Ending(position)
			return nil
		}
		keys, _, err := countKeys(ctx, c)
		indexes, _ := importer.ListIndexes(ctx, c) // IMPORT BEGIN checks them again.
		hasKeys = hasKeys || keys > 0 || len(indexes) > 0
		return err
	})
	if m.hasKeys = hasKeys && !begun; begun {
		m.plan, m.ending = planContinue, ending
	}
	return err
}

// secretBytesUsual is the default minimum length of a token secret (the secret-bytes-min setting).
const secretBytesUsual = 16

func printMigrations(p *cli.Program, c *config.Config, migrations []*migration) error {
	t := &cli.Table{Header: []string{"FROM KVROCKS", "TO", "TOKEN", "TO DO"}}
	short := 0
	for _, m := range migrations {
		token, plan := "none", m.plan
		if n := len(m.from.Token); m.newToken {
			token = "a new one"
		} else if n > 0 {
			token = fmt.Sprintf("%d bytes", n)
			if n < secretBytesUsual {
				short++
			}
		}
		if m.plan == planContinue && m.needsToken {
			plan += ", and replace the token"
		}
		t.Add(m.from.Name, m.to, token, plan)
	}
	if err := p.Print(c, t.Rows, t); err != nil {
		return err
	}
	if short > 0 {
		fmt.Fprintf(p.Stderr, "%d tokens are shorter than %d bytes. Atoll accepts them, but short tokens are easier to guess: replace them when you can, with atoll token rotate.\n", short, secretBytesUsual)
	}
	return nil
}

// ensureNamespaceAndToken creates or updates the namespace and its token, and returns the secret if it has generated one. It is safe to repeat.
func (m *migration) ensureNamespaceAndToken(ctx context.Context, changes *cli.Changes) (generated string, err error) {
	creation, wait := m.createRequest(), adminapi.WaitApplied(cli.TemporaryWait)
	var token *adminapi.CreatedToken
	switch {
	case m.plan == planDone, m.plan == planLate:
		return "", nil
	case m.plan == planCreate:
		reply, e := m.admin.CreateNamespace(ctx, creation, cli.WithNewKey(), wait)
		token, err = reply.Token, e
	case m.needsToken:
		reply, e := m.admin.CreateToken(ctx, m.to, *creation.Token, cli.WithNewKey(), wait)
		token, err = &reply.Token, e
	}
	if err != nil {
		return "", err
	}
	if token != nil && creation.Token.Secret == "" {
		generated = token.Secret
	}
	if m.plan == planCreate {
		return generated, nil
	}
	if m.plan != planContinue {
		_, err = m.admin.UpdateNamespace(ctx, m.to, adminapi.UpdateNamespace{IgnoreSelect: new(true)}, cli.WithNewKey())
	}
	if err == nil && (m.needsToken || m.plan == planContinue) {
		err = m.revokeReplacedTokens(ctx, changes)
	}
	return generated, err
}

// revokeReplacedTokens revokes all imported tokens except the newest. The older tokens have been replaced in Kvrocks, and no
// longer work there either.
func (m *migration) revokeReplacedTokens(ctx context.Context, changes *cli.Changes) error {
	tokens, err := m.importedTokens(ctx)
	for i := 0; i < len(tokens)-1 && err == nil; i++ {
		if tokens[i].ReplacedBy == "" { // A token that the user has rotated expires by itself.
			var change adminapi.Change
			change, err = m.admin.RevokeToken(ctx, m.to, tokens[i].ID, cli.WithNewKey(), adminapi.WaitApplied(cli.TemporaryWait))
			changes.Note(change)
			changes.RepeatWith("atoll", "token", "revoke", m.to, tokens[i].ID)
		}
	}
	return err
}
