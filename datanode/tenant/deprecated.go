package tenant

import (
	"time"

	"github.com/atolldb/atoll/rpc/guess"
)

// Deprecated: Use guess.Guard.
type Guard = guess.Guard

// Deprecated: Use guess.NewGuard.
func NewGuard() *Guard { return guess.NewGuard() }

// Deprecated: Use guess.Source.
func Source(remote string) string { return guess.Source(remote) }

// Heard returns when a metadata node was last heard, or when the views were opened.
//
// Deprecated: Use SinceLastContact, which doesn't depend on the wall clock.
func (s *Views) Heard() time.Time { return time.Now().Add(-s.SinceLastContact()) }

// Deprecated: Use ReserveDiskSpace.
func (s *Views) HoldRoom() { s.ReserveDiskSpace() }

// Deprecated: Use RecordContact.
func (s *Views) Hear() { s.RecordContact() }

// Deprecated: Use SinceLastContact.
func (s *Views) Silence() time.Duration { return s.SinceLastContact() }

// Deprecated: Use DiskError.
func (s *Views) Broken() error { return s.DiskError() }

// Deprecated: Use ChangedNamespaces.
func (s *Views) Touched(since *View) (now *View, ids []uint64, ok bool) {
	return s.ChangedNamespaces(since)
}

// Deprecated: Use AcceptsSessions.
func (n *Namespace) Open() bool { return n.AcceptsSessions() }

// Deprecated: Use InGracePeriod.
func (n *Namespace) InGrace() bool { return n.InGracePeriod() }

// Deprecated: Use IsAnonymous.
func (g *Grant) Open() bool { return g.IsAnonymous() }

// Deprecated: Use MayOpenSession.
func (g *Grant) DataRole() bool { return g.MayOpenSession() }

// Deprecated: Use AnonymousGrant.
func (v *View) OpenGrant() (g Grant, ok bool) { return v.AnonymousGrant() }

// Deprecated: Use RenewGrant.
func (v *View) Renew(g Grant, nowMS int64) (renewed Grant, ok bool) { return v.RenewGrant(g, nowMS) }

// Deprecated: Use FullChange.
func (v *View) Full() *Change { return v.FullChange() }

// Deprecated: Use ChangesSince.
func (s *Views) Since(revision uint64) []*Change { return s.ChangesSince(revision) }

// Deprecated: Use OwnerGroupID.
func (n *Namespace) Owner() uint32 { return n.OwnerGroupID() }

// Deprecated: Use IsAdmin.
func (g *Grant) Admin() bool { return g.IsAdmin() }

// Deprecated: Use HasRoleAtLeast.
func (g *Grant) AtLeast(other *Grant) bool { return g.HasRoleAtLeast(other) }

// Deprecated: Use SecretHash.
func (g *Grant) Hash() []byte { return g.SecretHash() }

// Deprecated: Use DefaultNamespace.
func (v *View) Default() *Namespace { return v.DefaultNamespace() }

// Deprecated: Use GrantForSecretHash.
func (v *View) ResumeGrant(tokenID string, hash []byte, nowMS int64) (g Grant, ok bool) {
	return v.GrantForSecretHash(tokenID, hash, nowMS)
}

// Deprecated: Use FormatVersion.
func (v *View) Format() uint64 { return v.FormatVersion() }

// Deprecated: Use NamespaceCount.
func (v *View) Len() int { return v.NamespaceCount() }
