package raftfsm

import (
	"google.golang.org/protobuf/proto"
)

// OverlapMsMax limits how long an old token stays valid after it has been rotated: 90 days.
const OverlapMsMax = 90 * 24 * 60 * 60 * 1000

// RotateToken replaces a token with a new token. The new token inherits the role, expiry, rules, user name and exemption, and
// also the label unless the command gives a label. The old token expires after OverlapMs, or at its own expiry if that is earlier. An
// OverlapMs of 0 revokes the old token at once.
type RotateToken struct {
	TokenRef
	Token     NewToken // the inherited fields are not used
	OverlapMs uint64
}

func (c *RotateToken) encodeOrDecode(f *fields) {
	c.TokenRef.encodeOrDecode(f)
	c.Token.encodeOrDecode(f)
	f.u64(&c.OverlapMs)
}

func (c *RotateToken) apply(t *txn) (Result, *Error) {
	old, err := c.find(t)
	if err != nil {
		return Result{}, err
	}
	switch {
	case c.OverlapMs > OverlapMsMax:
		return Result{}, refuse(CodeInvalid, "overlap_ms", "overlap_ms is %d: it must be between 0 and %d", c.OverlapMs, OverlapMsMax)
	case old.ReplacedBy != "":
		return Result{}, refuse(CodePrecondition, "token", "token %q was rotated already: rotate its successor %q", old.Id, old.ReplacedBy)
	case old.ExpiresMs != 0 && old.ExpiresMs <= t.timeMs:
		return Result{}, refuse(CodePrecondition, "token", "token %q has expired: create another", old.Id)
	}
	next := c.Token
	next.Role = old.Role
	next.ExpiresMs = old.ExpiresMs
	next.Rules = old.Rules
	next.User = old.User
	next.endsWith = old.Origin.GetEndsWith()
	next.exempt = old.Exempt
	if next.Label == "" {
		next.Label = old.Label
	}
	if err := t.createToken(t.Namespace(old.NamespaceId), next); err != nil {
		return Result{}, err
	}
	if c.OverlapMs == 0 {
		t.removeToken(old)
	} else {
		old = clone(old)
		old.ReplacedBy = next.ID
		if end := t.timeMs + int64(c.OverlapMs); old.ExpiresMs == 0 || end < old.ExpiresMs {
			old.ExpiresMs = end
		}
		t.putToken(old)
	}
	return Result{Revision: t.index, NamespaceID: old.NamespaceId, TokenIDs: []string{next.ID}}, nil
}

// UpdateToken changes a token's label, expiry, rules and user name.
type UpdateToken struct {
	TokenRef
	SetLabel  bool
	Label     string
	SetExpiry bool
	ExpiresMs int64 // Unix milliseconds; 0 is never
	SetRules  bool  // Added in version 2 of the command, as are the fields below.
	Rules     string
	SetUser   bool
	User      string
}

func (c *UpdateToken) encodeOrDecode(f *fields) {
	c.TokenRef.encodeOrDecode(f)
	f.boolean(&c.SetLabel)
	f.str(&c.Label)
	f.boolean(&c.SetExpiry)
	f.i64(&c.ExpiresMs)
	if f.version >= 2 {
		f.boolean(&c.SetRules)
		f.str(&c.Rules)
		f.boolean(&c.SetUser)
		f.str(&c.User)
	}
}

func (c *UpdateToken) apply(t *txn) (Result, *Error) {
	old, err := c.find(t)
	if err != nil {
		return Result{}, err
	}
	token := clone(old)
	if c.SetLabel {
		if err := validateText("label", c.Label, LabelBytesMax); err != nil {
			return Result{}, err
		}
		token.Label = c.Label
	}
	if c.SetRules {
		token.Rules = c.Rules
	}
	if c.SetUser {
		token.User = c.User
	}
	if err := validateRules(token.Role, token.Rules, token.User); err != nil {
		return Result{}, err
	}
	if c.SetExpiry && c.ExpiresMs != old.ExpiresMs {
		switch {
		case old.ReplacedBy != "":
			return Result{}, refuse(CodePrecondition, "expires_at", "token %q was rotated: it ends when its overlap does", old.Id)
		case old.ExpiresMs != 0 && old.ExpiresMs <= t.timeMs:
			return Result{}, refuse(CodePrecondition, "expires_at", "token %q has expired: create another", old.Id)
		case c.ExpiresMs != 0 && c.ExpiresMs <= t.timeMs:
			return Result{}, refuse(CodeInvalid, "expires_at", "expires_at is not in the future")
		case old.Origin.GetEndsWith() != "" && (c.ExpiresMs == 0 || c.ExpiresMs > old.ExpiresMs):
			return Result{}, refuse(CodePrecondition, "expires_at", "token %q is temporary, so it can't be extended: create another", old.Id)
		}
		if c.ExpiresMs != 0 {
			if err := t.checkNotLastAdmin(old); err != nil {
				return Result{}, err
			}
		}
		token.ExpiresMs = c.ExpiresMs
	}
	if !proto.Equal(token, old) {
		t.putToken(token)
	}
	result := t.result()
	result.NamespaceID = old.NamespaceId
	return result, nil
}
