package signin

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/access/seal"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The names under which sessions are sealed. A new layout needs a new name.
const (
	sessionFormat         = "session 1"
	recordedSessionFormat = "session 2" // The session's id after its length, and then the layout of sessionFormat.
)

var errForeignSession = errors.New("the session is damaged, or was begun with another cluster, provider or certificate authority")

// Session is the result of a sign-in. The client keeps it, sealed, and sends it as its bearer token.
type Session struct {
	Person
	// The ModifiedRevision of each rule that matched at the sign-in, ascending. A rule that is changed or removed never has
	// that revision again, so the session loses it for good.
	rules []uint64
}

// NewSession begins a session with the rules that a person matches.
func (p *Provider) NewSession(who Person, rules []*atollpb.SignInRule) *Session {
	s := &Session{Person: who}
	s.ExpiresMs = p.now().Add(p.SessionLife).UnixMilli()
	for _, rule := range rules {
		s.rules = append(s.rules, rule.ModifiedRevision)
	}
	slices.Sort(s.rules)
	return s
}

// Matches reports whether the session was begun with this version of a rule.
func (s *Session) Matches(rule *atollpb.SignInRule) bool {
	_, found := slices.BinarySearch(s.rules, rule.ModifiedRevision)
	return found
}

// sessionKey derives the key of sessions. Another issuer, client or name gives another key, and so ends the issuer's sessions.
func (p *Provider) sessionKey(secret []byte) (seal.Key, error) {
	if len(secret) == 0 {
		return seal.Key{}, errForeignSession
	}
	return seal.NewKey(secret, fmt.Sprintf("atoll sessions %q %q%s", p.Issuer, p.ClientID, p.Name))
}

// Seal returns a session as a bearer token. Whoever knows secret can forge sessions. The layout is compact, because a
// session with every rule of the cluster must still fit into a cookie: the subject, the expiry, the name after its length,
// and the differences between the rules' revisions as varints.
func (p *Provider) Seal(s *Session, secret []byte) (string, error) {
	key, err := p.sessionKey(secret)
	if err != nil {
		return "", err
	}
	plain := binary.BigEndian.AppendUint64(slices.Clone(s.Subject[:]), uint64(s.ExpiresMs))
	plain = append(append(plain, byte(len(s.Name))), s.Name...)
	previous := uint64(0)
	for _, revision := range s.rules {
		plain, previous = binary.AppendUvarint(plain, revision-previous), revision
	}
	format := sessionFormat
	if s.SessionID != "" {
		format = recordedSessionFormat
		plain = slices.Concat([]byte{byte(len(s.SessionID))}, []byte(s.SessionID), plain)
	}
	return adminapi.SessionPrefix + key.Seal(format, plain), nil
}

// Open returns the session that Seal was given, unless it has expired.
func (p *Provider) Open(token string, secret []byte) (*Session, error) {
	key, err := p.sessionKey(secret)
	if err != nil {
		return nil, err
	}
	s := &Session{}
	s.Fingerprint = p.fingerprint(p.ClientID)
	sealed := strings.TrimPrefix(token, adminapi.SessionPrefix)
	plain, ok := key.Open(recordedSessionFormat, sealed)
	if ok { // Only Seal can have written the bytes, so they have its layout.
		s.SessionID, plain = string(plain[1:1+plain[0]]), plain[1+plain[0]:]
	} else {
		plain, ok = key.Open(sessionFormat, sealed)
	}
	if !ok {
		return nil, errForeignSession
	}
	plain = plain[copy(s.Subject[:], plain):]
	s.ExpiresMs, plain = int64(binary.BigEndian.Uint64(plain)), plain[8:]
	s.Name, plain = string(plain[1:1+plain[0]]), plain[1+plain[0]:]
	for revision := uint64(0); len(plain) > 0; {
		difference, n := binary.Uvarint(plain)
		revision, plain = revision+difference, plain[n:]
		s.rules = append(s.rules, revision)
	}
	if s.ExpiresMs <= p.now().UnixMilli() {
		return nil, errors.New("the session has expired")
	}
	return s, nil
}
