package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func ownersRule(name string) *SetSignInRule {
	return &SetSignInRule{Name: name, Claims: []SetLabel{{Key: "groups", Value: "shop"}}, Role: atollpb.Role_ROLE_OWNER, NamespaceLabels: []SetLabel{{Key: "team", Value: "shop"}}}
}

func drawSignIn(t *rapid.T) Command {
	name := rapid.SampledFrom([]string{"a", "b", ""})
	switch rapid.IntRange(1, 40).Draw(t, "sign-in") {
	case 34:
		return &BeginSession{ID: name.Draw(t, "session"), Person: name.Draw(t, "person"), Subject: "1", ExpiresMs: 1 << 50, Rules: []uint64{1}, UnverifiedEmail: true}
	case 35:
		return &EndSession{ID: name.Draw(t, "session")}
	case 36:
		return &RevokePerson{Name: name.Draw(t, "person")}
	case 37:
		return &RecordVerifyingIssuer{Issuer: "https://id.example.com"}
	case 38, 39:
		c := ownersRule(name.Draw(t, "rule"))
		c.Role = rapid.SampledFrom([]atollpb.Role{1, 3, 6}).Draw(t, "role")
		c.Issuer = rapid.SampledFrom([]string{"", "https://id.example.com"}).Draw(t, "issuer")
		return c
	case 40:
		return &RemoveSignInRule{Name: name.Draw(t, "rule")}
	}
	return nil
}

func TestSignInRules(t *testing.T) {
	m := newCluster(t)
	m.do(ownersRule("b"))
	first := m.do(ownersRule("a")).Revision
	if again := m.do(ownersRule("a")).Revision; again != first {
		t.Errorf("an unchanged rule has moved the revision from %d to %d", first, again)
	}
	changed := ownersRule("a")
	changed.Role = atollpb.Role_ROLE_READ_ONLY
	second := m.do(changed).Revision
	if rules := m.State().Cluster().SignInRules; len(rules) != 2 || rules[0].Name != "a" || rules[0].ModifiedRevision != second || rules[1].ModifiedRevision >= first {
		t.Errorf("the rules are %v", rules)
	}
	m.do(&RemoveSignInRule{Name: "b"})

	var lines []string
	for r := range m.State().Audit(first - 1) {
		for _, c := range r.Changes {
			lines = append(lines, fmt.Sprintf("%s %s %s %s: %s>%s", r.Action, c.Record, c.ID, c.Field, c.Before, c.After))
		}
	}
	for _, want := range []string{
		"set-sign-in-rule sign_in_rule a claims: >groups=shop", "set-sign-in-rule sign_in_rule a role: role_owner>role_read_only",
		"remove-sign-in-rule sign_in_rule b namespace_labels: team=shop>",
	} {
		if !slices.Contains(lines, want) || len(lines) != 9 {
			t.Errorf("the audit log lacks %q, or doesn't have 9 lines: %q", want, lines)
		}
	}

	var snapshot bytes.Buffer
	if err := m.State().WriteSnapshot(&snapshot); err != nil {
		t.Fatal(err)
	}
	if restored, err := Backup(&snapshot); err != nil || len(restored.State().Cluster().SignInRules) != 1 {
		t.Errorf("a backup has lost the rule: %v", err)
	}
}

func TestBadSignInRules(t *testing.T) {
	m := newCluster(t)
	refused := func(c Command, want string) {
		t.Helper()
		if _, _, refusal := m.State().DryRun(c, 0); refusal == nil || !strings.Contains(refusal.Message, want) {
			t.Errorf("%+v: got %v, want %q", c, refusal, want)
		}
	}
	for want, change := range map[string]func(*SetSignInRule){
		"name may contain only":      func(c *SetSignInRule) { c.Name = "a b" },
		"the rule has 0 claims":      func(c *SetSignInRule) { c.Claims = nil },
		"the rule has 9 claims":      func(c *SetSignInRule) { c.Claims = slices.Repeat(c.Claims, 9) },
		"is given twice":             func(c *SetSignInRule) { c.Claims = slices.Repeat(c.Claims, 2) },
		"needs a name and a value":   func(c *SetSignInRule) { c.Claims[0].Value = "" },
		"control characters":         func(c *SetSignInRule) { c.Claims[0].Value = "\x1b" },
		"the maximum is 1024 bytes":  func(c *SetSignInRule) { c.Claims[0].Value = strings.Repeat("x", SignInRuleBytesMax) },
		"give namespace_labels":      func(c *SetSignInRule) { c.NamespaceLabels = nil },
		"leave out namespace_labels": func(c *SetSignInRule) { c.Role = atollpb.Role_ROLE_ADMIN },
		"takes letters":              func(c *SetSignInRule) { c.NamespaceLabels[0].Key = "a b" },
		"role 0 is unknown":          func(c *SetSignInRule) { c.Role = 0 },
	} {
		c := ownersRule("a")
		change(c)
		refused(c, want)
	}
	refused(&RemoveSignInRule{Name: "a"}, "was not found")
	for i := range SignInRulesMax {
		m.do(ownersRule(fmt.Sprint(i)))
	}
	refused(ownersRule("a"), "maximum of 256")
	m.do(ownersRule("0"))
	for _, c := range []Command{ownersRule("a"), &RemoveSignInRule{Name: "0"}} {
		if _, err := m.codec.encode(Proposal{Command: c}, 3); !errors.Is(err, &Error{Code: CodeUpgradePending}) {
			t.Errorf("%T in format version 3: %v", c, err)
		}
	}
}

// A command that was encoded while a person's rule allowed it is refused if that has changed at its place in the log.
func TestP3GrantIsCheckedWhenApplied(t *testing.T) {
	label := []SetLabel{{Key: "team", Value: "shop"}}
	for name, change := range map[string]func(m *machine, id uint64){
		"nothing":          func(*machine, uint64) {},
		"rule removed":     func(m *machine, _ uint64) { m.do(&RemoveSignInRule{Name: "a"}) },
		"rule added again": func(m *machine, _ uint64) { m.do(&RemoveSignInRule{Name: "a"}); m.do(ownersRule("a")) },
		"label changed": func(m *machine, id uint64) {
			m.do(&UpdateNamespace{ID: id, Labels: []SetLabel{{Key: "team", Value: "other"}}})
		},
		"deleted": func(m *machine, id uint64) { m.do(&DeleteNamespace{ID: id, PurgeAtMs: 1 << 50}) },
	} {
		m := newCluster(t)
		grant := SignInGrant{Rule: m.do(ownersRule("a")).Revision, NamespaceID: m.do(&CreateNamespace{Name: "shop", Labels: label}).NamespaceID, ExpiresMs: 1000}
		data, err := m.Encode(Proposal{Command: &CreateNamespace{Name: "b"}, TokenID: grant.ID(), TimeMs: 999})
		if err != nil || m.State().CheckToken(grant.ID(), 1000) == nil {
			t.Fatalf("the grant must be valid until it expires: %v", err)
		}
		change(m, grant.NamespaceID)
		if out, err := m.Apply(m.index+1, data); err != nil || errors.Is(out.Err(), &Error{Code: CodeUnauthorized}) == (name == "nothing") {
			t.Errorf("%s: %+v, %v", name, out, err)
		}
	}
}
