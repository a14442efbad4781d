package handoff

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const errViewBehind = command.Error("TRYAGAIN the namespace has moved, and this node doesn't know its new group yet, nothing was executed")

var errRevoked = errors.New("the session's token, namespace or primary is no longer valid")

// Link is a proxy's stream to the node that serves the session. A read fails with multiplex.ErrMark when that node
// returns the session.
type Link struct {
	*multiplex.Stream
	service *Service
	grant   tenant.Grant
	checked *tenant.View // The view in which a write last found grant valid.
	// pinned is set if the session must follow the primary, but the other node runs an earlier release and would keep it
	// after a switchover. It is the group as of the handoff, and the link is closed when that has another primary.
	pinned *atollpb.Group
}

func (s *Service) addLink(l *Link) *Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.links[l] = struct{}{}
	return l
}

// ReadReturnedSession reads the session that the other node returns. It waits up to HoldTimeout for a view that is as new as that
// node's. If the error is a command.Error, the session is valid, and its unexecuted input can be read.
func (l *Link) ReadReturnedSession(ctx context.Context) (*tenant.View, *atollpb.HandoffSession, error) {
	var request atollpb.HandoffRequest
	if err := readMessage(l, &request); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, l.service.cfg.HoldTimeout)
	defer cancel()
	v, err := l.service.cfg.Views.Wait(ctx, request.GetMinRevision())
	if err != nil {
		err = fmt.Errorf("%w: %w", errViewBehind, err)
	}
	return v, request.GetSession(), err
}

// Write sends the client's bytes. Once this node has applied the revocation of the session's token, it closes the link
// instead, even if the other node doesn't know of the revocation yet (guarantee P3).
func (l *Link) Write(b []byte) (int, error) {
	if err := l.closeIfRevoked(); err != nil {
		return 0, err
	}
	return l.Stream.Write(b)
}

// TryQueue is like Write, but takes only as much of b as it can without waiting, and leaves the sending to Flush. TryQueue and Write
// must not be called concurrently.
func (l *Link) TryQueue(b []byte) (int, error) {
	if err := l.closeIfRevoked(); err != nil {
		return 0, err
	}
	return l.Stream.TryQueue(b)
}

// ReadArrived reads without waiting, until b is full or nothing more has arrived. It may return both bytes and the error that follows them.
func (l *Link) ReadArrived(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var more int
		more, err = l.TryRead(b[n:])
		n += more
	}
	if errors.Is(err, multiplex.ErrEmpty) {
		return n, nil
	}
	return n, err
}

// closeIfRevoked closes the link and returns errRevoked, unless the current view lets the session continue.
func (l *Link) closeIfRevoked() error {
	v := l.service.cfg.Views.Current()
	if v == l.checked {
		return nil
	}
	if l.isTokenRevoked(v) || l.hasPinnedPrimaryChanged(v) {
		l.Close()
		return errRevoked
	}
	l.checked = v
	return nil
}

// isTokenRevoked ignores the token's expiry. The other node enforces that, and knows if the client has renewed its token.
func (l *Link) isTokenRevoked(v *tenant.View) bool {
	_, ok := v.RenewGrant(l.grant, 0)
	return !ok
}

func (l *Link) hasPinnedPrimaryChanged(v *tenant.View) bool {
	return l.pinned != nil && v.Group(l.pinned.GetId()).GetPrimary() != l.pinned.GetPrimary()
}

// Close closes the link without blocking.
func (l *Link) Close() {
	l.service.mu.Lock()
	delete(l.service.links, l)
	l.service.mu.Unlock()
	_ = l.Stream.Close()
}

func (s *Service) listLinks() []*Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.links))
}

// Run closes the links whose tokens are revoked or that are stranded on a former primary, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var seen *tenant.View
	for range s.cfg.Views.Updates(ctx) {
		v, touched, ok := s.cfg.Views.ChangedNamespaces(seen)
		seen = v
		slices.Sort(touched)
		for _, l := range s.listLinks() {
			// A link that is newer than v may have a token that v doesn't know, so the check takes the current view.
			_, changed := slices.BinarySearch(touched, l.grant.NamespaceID)
			if current := s.cfg.Views.Current(); (changed || !ok) && l.isTokenRevoked(current) || l.hasPinnedPrimaryChanged(current) {
				l.Close()
			}
		}
	}
}
