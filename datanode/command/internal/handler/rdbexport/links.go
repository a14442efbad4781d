package rdbexport

import (
	"maps"
	"net"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// A Redis replica takes an open connection as proof that it has all writes, but no writes follow the file. The connection is
// therefore closed as soon as the file is outdated. The replica would then ask for another file at once, and so keep the node
// exporting, which is why it is refused for a while.

const (
	checkInterval = 100 * time.Millisecond
	pingInterval  = 500 * time.Millisecond // Replicas acknowledge every second. This only stops one that acknowledges each ping.
	refusalTime   = 5 * time.Minute
	refusalsMax   = 64 // For each namespace. Further replicas are disconnected, but not refused.

	errOutdated = family.Error("ERR Atoll sends no writes to Redis replicas, and the namespace has changed since this replica's copy: " +
		"stop the writes with atoll ns read-only, or use atoll export or redis-cli --rdb; otherwise this replica is refused for 5 minutes")
)

// Ping is the command by which a primary shows an idle replica that it is alive.
const Ping = "*1\r\n$4\r\nPING\r\n"

// Replica identifies a Redis replica across its connections. The zero value stands for any other client.
type Replica struct {
	namespace uint64
	host      string
	port      uint16
}

// Known reports whether r is a replica.
func (r Replica) Known() bool { return r != Replica{} }

// ReplicaOf identifies the client that has sent these options from the address remote. A replica whose PSYNC is refused tries
// SYNC, but unlike the tools that only want a file, it has announced a port.
func ReplicaOf(namespace uint64, remote string, o Options, psync bool) Replica {
	if o.FileOnly || !psync && o.Port == 0 {
		return Replica{}
	}
	host, _, _ := net.SplitHostPort(remote) // All clients of a Unix socket have the empty host.
	return Replica{namespace, host, o.Port}
}

// Version is the state of a shard at one moment.
type Version struct {
	shard     *store.Namespace
	data      uint64
	placement placement.Copy
}

// VersionOf returns the shard's current version. For an export, it must be called before the snapshot is taken.
func VersionOf(shard *store.Namespace) Version {
	return Version{shard, shard.DataVersion(), shard.CopyState()}
}

// Link is a connection that has been sent a file. Its functions must be safe for any goroutine.
type Link struct {
	Session   int64
	Replica   Replica
	Version   Version         // Of the file.
	StoreDone <-chan struct{} // Closed when the store closes, as before a full sync.
	Waiting   func() bool     // Reports whether the client is connected, and has not gone on with other commands.
	InGroup   func() bool     // Reports whether the node would learn of a write: it is the primary, or connected to it.
	Unsent    func() int64
	Close     func()

	pinged time.Time // Only the session uses it.
}

// Links closes the connections whose files are outdated. The zero value is ready for use.
type Links struct {
	mu      sync.Mutex
	open    map[int64]*Link                  // By session. Each has a timer.
	refused map[uint64]map[Replica]time.Time // By namespace, the end of each refusal.
}

// Admit returns the error reply for a replica whose last copy has recently become outdated.
func (l *Links) Admit(r Replica) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Now().Before(l.refused[r.namespace][r]) {
		return errOutdated
	}
	return nil
}

// Watch begins to watch a link, in place of an earlier one of its session.
func (l *Links) Watch(link *Link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open == nil {
		l.open = map[int64]*Link{}
		l.refused = map[uint64]map[Replica]time.Time{}
	}
	if l.open[link.Session] == nil {
		l.checkLater(link.Session)
	}
	l.open[link.Session] = link
}

// PingDue reports whether to send Ping to a session now. Without it, the replica of an idle namespace would time out, and copy
// everything again. A node that is cut off from its group lets that happen.
func (l *Links) PingDue(session int64) bool {
	l.mu.Lock()
	link := l.open[session]
	l.mu.Unlock()
	if link == nil || !link.Replica.Known() || time.Since(link.pinged) < pingInterval {
		return false
	}
	if link.Unsent() > 0 { // A client may expect the end marker to be the last bytes that it reads.
		return false
	}
	link.pinged = time.Now()
	return link.InGroup()
}

func (l *Links) checkLater(session int64) {
	time.AfterFunc(checkInterval, func() {
		if outdated := l.check(session); outdated != nil {
			outdated.Close()
		}
	})
}

// check returns the session's link if it must be closed.
func (l *Links) check(session int64) (outdated *Link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	link := l.open[session]
	if !link.Waiting() {
		delete(l.open, session)
		return nil
	}
	now := VersionOf(link.Version.shard)
	current := now == link.Version && !link.storeClosed()
	if current || link.Unsent() > 0 { // Even an outdated file is sent to its end.
		l.checkLater(session)
		return nil
	}
	delete(l.open, session)
	if now.data != link.Version.data && link.Replica.Known() {
		l.refuse(link.Replica)
	}
	return link
}

func (link *Link) storeClosed() bool {
	select {
	case <-link.StoreDone:
		return true
	default:
		return false
	}
}

func (l *Links) refuse(r Replica) {
	now := time.Now()
	for namespace, replicas := range l.refused {
		maps.DeleteFunc(replicas, func(_ Replica, end time.Time) bool { return !now.Before(end) })
		if len(replicas) == 0 {
			delete(l.refused, namespace)
		}
	}
	if l.refused[r.namespace] == nil {
		l.refused[r.namespace] = map[Replica]time.Time{}
	}
	if replicas := l.refused[r.namespace]; len(replicas) < refusalsMax {
		replicas[r] = now.Add(refusalTime)
	}
}
