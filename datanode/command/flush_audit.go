package command

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	flushNotesMax   = 1000               // namespaces whose flushes are counted at once; of others the log alone tells
	flushReportMax  = 12                 // namespaces of one TakeFlushes
	flushLogEvery   = time.Second        // of one namespace
	flushSourceMax  = 128                // bytes
	flushNoteExpiry = 10 * flushLogEvery // after which a namespace that was told of is forgotten
)

// flushes counts who empties namespaces, for the audit.
type flushes struct {
	mu   sync.Mutex
	by   map[uint64]*flushNote // by namespace
	some chan struct{}         // holds one once there are some
}

// flushNote is what is known of one namespace's flushes.
type flushNote struct {
	since     atollpb.Flushes // the last TakeFlushes; its count is 0 if there was none
	logged    time.Time
	notLogged int
}

func newFlushes() flushes {
	return flushes{by: map[uint64]*flushNote{}, some: make(chan struct{}, 1)}
}

// noteFlushes logs that a session has emptied its namespace or a database of it n times, at most once a second for each namespace, and
// counts it for the audit.
func (e *Executor) noteFlushes(s *Session, cmd *command, n int) {
	if cmd.Name != "flushall" && cmd.Name != "flushdb" {
		return
	}
	f, now := &e.flushes, e.env.Clock()
	f.mu.Lock()
	defer f.mu.Unlock()
	note := f.by[s.auth.grant.NamespaceID]
	if note == nil {
		note = &flushNote{}
		if len(f.by) < flushNotesMax {
			f.by[s.auth.grant.NamespaceID] = note
		}
	}
	if note.since.Count == 0 {
		note.since.NamespaceId, note.since.SinceMs = s.auth.grant.NamespaceID, now.UnixMilli()
	}
	note.since.Count += uint64(n)
	note.since.TokenId = s.auth.grant.TokenID
	note.since.Source = strings.ToValidUTF8(s.Peer.Remote[:min(len(s.Peer.Remote), flushSourceMax)], "?")
	select {
	case f.some <- struct{}{}:
	default:
	}
	if now.Sub(note.logged) < flushLogEvery {
		note.notLogged += n
		return
	}
	e.log.Info("a client has emptied its namespace, or a database of it", "command", cmd.Name, "namespace", s.auth.view.Namespace(s.auth.grant.NamespaceID).Name,
		"db", s.DB, "token", s.auth.grant.TokenID, "client", s.Peer.Remote, "not_logged", note.notLogged)
	note.logged, note.notLogged = now, 0
}

// Flushed holds a value once there is something for TakeFlushes.
func (e *Executor) Flushed() <-chan struct{} { return e.flushes.some }

// TakeFlushes returns the flushes since the last call, of the namespaces with the most; the others come next time.
func (e *Executor) TakeFlushes() (list []*atollpb.Flushes) {
	f, now := &e.flushes, e.env.Clock()
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, note := range f.by {
		if note.since.Count > 0 {
			list = append(list, &note.since)
		} else if now.Sub(note.logged) > flushNoteExpiry {
			delete(f.by, id)
		}
	}
	slices.SortFunc(list, func(a, b *atollpb.Flushes) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.NamespaceId, b.NamespaceId))
	})
	if len(list) > flushReportMax {
		list = list[:flushReportMax]
		select {
		case f.some <- struct{}{}:
		default:
		}
	}
	for i, events := range list {
		list[i] = &atollpb.Flushes{NamespaceId: events.NamespaceId, Count: events.Count, TokenId: events.TokenId, Source: events.Source, SinceMs: events.SinceMs}
		events.Count = 0
	}
	return list
}
