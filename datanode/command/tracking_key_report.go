package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// keyReportBytesMax limits the size of the keys reported for one forwarded command, including trackedKeyOverhead for
// each key. Beyond the limit, the client is told to drop its whole cache.
const keyReportBytesMax = 1 << 20

// keyReport collects, on the primary, the keys that a forwarded command reads and writes. The replica needs these keys
// to track what its client caches (CLIENT TRACKING).
type keyReport struct {
	reads, writes bool // The kinds of access that the replica has asked for.
	keys          map[string]keyAccess
	bytes         int
	index         uint64 // The last applied log entry while the batch held its locks.
	wrote         bool
	incomplete    bool
}

// keyAccess is a set of flags for the ways in which a batch has accessed a key.
type keyAccess uint8

const (
	accessRead        keyAccess = 1 << iota
	accessOverwritten           // Changed after it was read.
	accessWritten               // Written by the client's own command.
	accessShared                // Written by another client's blocked command, which the batch served.
)

// newKeyReport returns an empty report, or nil if the replica has not asked for one.
func newKeyReport(client *atollpb.ForwardClient) *keyReport {
	if !client.GetReportReads() && !client.GetReportWrites() {
		return nil
	}
	return &keyReport{reads: client.GetReportReads(), writes: client.GetReportWrites()}
}

// restart discards what an earlier attempt at the command has recorded.
func (r *keyReport) restart() { *r = keyReport{reads: r.reads, writes: r.writes} }

// record adds the keys that one call has changed and read. The batch holds their locks.
func (r *keyReport) record(sc *scratch, c *Ctx, cmd *command) {
	ch := c.changes
	r.index = c.handle.Store().Applied().Index
	if c.Flags&family.FlagWrite != 0 {
		r.wrote = r.wrote || ch.all || len(ch.list) > 0
		r.incomplete = r.incomplete || ch.all && len(r.keys) > 0
		for i := range ch.list {
			r.changed(ch.at(i), c.waiter != nil)
		}
	}
	if r.reads && c.waiter == nil && cmd.readsKeys() {
		sc.positions = cmd.Keys.Positions(c.Args, sc.positions[:0])
		for _, at := range sc.positions {
			r.add(c.Args[at], accessRead)
		}
	}
}

func (r *keyReport) changed(key []byte, byWaiter bool) {
	if r.keys[string(key)]&accessRead != 0 {
		r.add(key, accessOverwritten)
	}
	switch {
	case !r.writes:
	case byWaiter:
		r.add(key, accessShared)
	default:
		r.add(key, accessWritten)
	}
}

func (r *keyReport) add(key []byte, access keyAccess) {
	before := r.keys[string(key)]
	if before == 0 {
		r.bytes += len(key) + trackedKeyOverhead
	}
	if r.incomplete = r.incomplete || r.bytes > keyReportBytesMax; r.incomplete || before&access != 0 {
		return
	}
	if r.keys == nil {
		r.keys = make(map[string]keyAccess)
	}
	r.keys[string(key)] = before | access
}

// message encodes the report after the batch's transaction tx has ended. It returns nil for a nil report.
func (r *keyReport) message(tx *store.Tx) *atollpb.KeyReport {
	switch {
	case r == nil:
		return nil
	case r.incomplete:
		return &atollpb.KeyReport{Incomplete: true}
	}
	m := &atollpb.KeyReport{Index: r.index}
	committed := r.wrote && tx.Index() > 0
	if committed {
		m.Index = tx.Index()
	}
	for name, access := range r.keys {
		key := []byte(name)
		own := access&(accessWritten|accessShared) == accessWritten
		if own && committed {
			m.Written = append(m.Written, key)
		}
		switch {
		case access&accessOverwritten != 0 && !own: // With NOLOOP, a client keeps its cached value after its own write.
			m.Overwritten = append(m.Overwritten, key)
		case access&accessRead != 0:
			m.Read = append(m.Read, key)
		}
	}
	return m
}
