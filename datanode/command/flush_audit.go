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
	flushNotesMax   = 1000               // The most namespaces with counters. Flushes in further namespaces are only logged.
	flushReportMax  = 12                 // The maximum number of namespaces that one TakeFlushes returns.
	flushLogEvery   = time.Second        // The minimum interval between log lines for one namespace.
	flushSourceMax  = 128                // The maximum length of the client's address, in bytes.
	flushNoteExpiry = 10 * flushLogEvery // How long a namespace's entry outlives its last log line.
)

// flushes counts FLUSHALL and FLUSHDB commands for the audit log.
type flushes struct {
	mu   sync.Mutex
	by   map[uint64]*flushNote // By namespace ID.
	some chan struct{}         // Signals that there are flushes to report.
}

// flushNote records the recent flushes of one namespace.
type flushNote struct {
	since     atollpb.Flushes // The flushes since the last TakeFlushes. Count is 0 if there were none.
	logged    time.Time
	notLogged int
}

func newFlushes() flushes {
	return flushes{by: map[uint64]*flushNote{}, some: make(chan struct{}, 1)}
}

// noteFlushes records n successful calls of FLUSHALL or FLUSHDB for the audit log, and ignores other commands. It also
// writes to the node's log, at most once a second for each namespace.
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
	wakeUp(f.some)
	if now.Sub(note.logged) < flushLogEvery {
		note.notLogged += n
		return
	}
	e.log.Info("a client flushed its namespace or one of its databases", "command", cmd.Name, "namespace", s.auth.view.Namespace(s.auth.grant.NamespaceID).Name,
		"db", s.DB, "token", s.auth.grant.TokenID, "client", s.Peer.Remote, "not_logged", note.notLogged)
	note.logged, note.notLogged = now, 0
}

// Flushed returns a channel that receives a value when TakeFlushes has something to return.
func (e *Executor) Flushed() <-chan struct{} { return e.flushes.some }

// TakeFlushes returns the flushes since the last call, for at most flushReportMax namespaces. Those with the most
// flushes come first, and the rest are left for the next call.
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
		wakeUp(f.some)
	}
	for i, events := range list {
		list[i] = &atollpb.Flushes{NamespaceId: events.NamespaceId, Count: events.Count, TokenId: events.TokenId, Source: events.Source, SinceMs: events.SinceMs}
		events.Count = 0
	}
	return list
}
