package handoff

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/retry"
)

// probeEvery is the interval at which Run checks the former primaries that links still lead to.
const probeEvery = time.Second

var errRevoked = errors.New("the session's token or namespace is gone")

// Link is a proxy's connection to the node that serves the session. One goroutine may read while another one writes,
// and any goroutine may call Close.
type Link struct {
	service *Service
	conn    net.Conn
	nodeID  string
	grant   tenant.Grant
	checked *tenant.View // The view in which Write last found grant valid.
}

func (s *Service) newLink(conn net.Conn, nodeID string, grant tenant.Grant) *Link {
	l := &Link{service: s, conn: conn, nodeID: nodeID, grant: grant}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.links[l] = struct{}{}
	return l
}

// Read reads the session's replies.
func (l *Link) Read(b []byte) (int, error) { return l.conn.Read(b) }

// Write sends the client's bytes. Once this node has applied the revocation of the session's token, it closes the link
// instead, even if the other node doesn't know of the revocation yet (guarantee P3).
func (l *Link) Write(b []byte) (int, error) {
	if v := l.service.cfg.Views.Current(); v != l.checked {
		if l.revokedIn(v) {
			l.Close()
			return 0, errRevoked
		}
		l.checked = v
	}
	return l.conn.Write(b)
}

// revokedIn ignores the token's expiry. The other node enforces that, and knows if the client has renewed its token.
func (l *Link) revokedIn(v *tenant.View) bool {
	_, ok := v.Renew(l.grant, 0)
	return !ok
}

// CloseWrite tells the other node that the client sends nothing more.
func (l *Link) CloseWrite() {
	if half, ok := l.conn.(interface{ CloseWrite() error }); !ok || half.CloseWrite() != nil {
		l.Close()
	}
}

// Close closes the link without blocking.
func (l *Link) Close() {
	l.service.mu.Lock()
	delete(l.service.links, l)
	l.service.mu.Unlock()
	abort(l.conn)
}

func (s *Service) list() []*Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.links))
}

// Run closes the links that must not go on, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for range retry.Ticks(ctx, probeEvery) {
			s.closeSilent(ctx)
		}
	})
	var seen *tenant.View
	for range s.cfg.Views.Updates(ctx) {
		v, touched, ok := s.cfg.Views.Touched(seen)
		seen = v
		slices.Sort(touched)
		for _, l := range s.list() {
			// A link that is newer than v may have a token that v doesn't know, so the check takes the current view.
			if _, changed := slices.BinarySearch(touched, l.grant.NamespaceID); (changed || !ok) && l.revokedIn(s.cfg.Views.Current()) {
				l.Close()
			}
		}
	}
}

// closeSilent closes the links to each node that is no longer a primary and doesn't answer. TCP could take many minutes
// to notice, and never notices a frozen process. A former primary that answers keeps its clients, and forwards their
// writes like any replica.
func (s *Service) closeSilent(ctx context.Context) {
	byNode := make(map[string][]*Link)
	for _, l := range s.list() {
		byNode[l.nodeID] = append(byNode[l.nodeID], l)
	}
	if len(byNode) == 0 {
		return
	}
	v := s.cfg.Views.Current()
	for g := range v.Groups() {
		delete(byNode, g.GetPrimary())
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for nodeID, links := range byNode {
		wg.Go(func() {
			conn, err := s.call(ctx, v, nodeID, nil)
			if err == nil {
				abort(conn)
			} else if ctx.Err() == nil {
				s.cfg.Log.Warn("closing the connections that were handed off to a former primary, which doesn't answer", "node_id", nodeID, "connections", len(links), "err", err)
				for _, l := range links {
					l.Close()
				}
			}
		})
	}
}
