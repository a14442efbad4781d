// Package flushaudit counts the FLUSHALL and FLUSHDB commands of each namespace for the cluster's audit log. However often
// clients flush, it bounds the memory, the size of a report and the lines in the node's log.
package flushaudit

import (
	"cmp"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	notesMax   = 1000          // The most namespaces with counters. Flushes in further namespaces are only logged.
	reportMax  = 12            // The maximum number of namespaces that one Take returns.
	logEvery   = time.Second   // The minimum interval between log lines for one namespace.
	sourceMax  = 128           // The maximum length of the client's address, in bytes.
	noteExpiry = 10 * logEvery // How long a namespace's entry outlives its last log line.
)

// Flush describes successful calls of FLUSHALL or FLUSHDB by one client.
type Flush struct {
	Command     string // In lower case.
	Calls       int
	NamespaceID uint64
	Namespace   string // The namespace's name.
	DB          int
	TokenID     string
	Client      string // The client's address.
}

// Recorder counts flushes until they are taken for a report. It is safe for concurrent use.
type Recorder struct {
	log *slog.Logger

	mu   sync.Mutex
	by   map[uint64]*flushNote // By namespace ID.
	some chan struct{}         // Signals that there are flushes to report.
}

// flushNote records the recent flushes of one namespace.
type flushNote struct {
	since     atollpb.Flushes // The flushes since the last Take. Count is 0 if there were none.
	logged    time.Time
	notLogged int
}

// New returns a Recorder that also writes flushes to log, at most once a second for each namespace.
func New(log *slog.Logger) *Recorder {
	return &Recorder{log: log, by: map[uint64]*flushNote{}, some: make(chan struct{}, 1)}
}

// Record adds a flush that happened at the time now.
func (r *Recorder) Record(flush Flush, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	note := r.by[flush.NamespaceID]
	if note == nil {
		note = &flushNote{}
		if len(r.by) < notesMax {
			r.by[flush.NamespaceID] = note
		}
	}
	if note.since.Count == 0 {
		note.since.NamespaceId, note.since.SinceMs = flush.NamespaceID, now.UnixMilli()
	}
	note.since.Count += uint64(flush.Calls)
	note.since.TokenId = flush.TokenID
	note.since.Source = strings.ToValidUTF8(flush.Client[:min(len(flush.Client), sourceMax)], "?")
	r.signal()
	if now.Sub(note.logged) < logEvery {
		note.notLogged += flush.Calls
		return
	}
	r.log.Info("a client flushed its namespace or one of its databases", "command", flush.Command, "namespace", flush.Namespace,
		"db", flush.DB, "token", flush.TokenID, "client", flush.Client, "not_logged", note.notLogged)
	note.logged, note.notLogged = now, 0
}

func (r *Recorder) signal() {
	select {
	case r.some <- struct{}{}:
	default:
	}
}

// Ready returns a channel that receives a value when Take has something to return.
func (r *Recorder) Ready() <-chan struct{} { return r.some }

// Take returns the flushes since the last call, for at most reportMax namespaces. Those with the most
// flushes come first, and the rest are left for the next call.
func (r *Recorder) Take(now time.Time) (list []*atollpb.Flushes) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, note := range r.by {
		if note.since.Count > 0 {
			list = append(list, &note.since)
		} else if now.Sub(note.logged) > noteExpiry {
			delete(r.by, id)
		}
	}
	slices.SortFunc(list, func(a, b *atollpb.Flushes) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.NamespaceId, b.NamespaceId))
	})
	if len(list) > reportMax {
		list = list[:reportMax]
		r.signal()
	}
	for i, events := range list {
		list[i] = &atollpb.Flushes{NamespaceId: events.NamespaceId, Count: events.Count, TokenId: events.TokenId, Source: events.Source, SinceMs: events.SinceMs}
		events.Count = 0
	}
	return list
}
