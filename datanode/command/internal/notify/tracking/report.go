package tracking

import (
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// reportBytesMax limits the size of the keys reported for one forwarded command, including trackedKeyOverhead for
// each key. Beyond the limit, the client is told to drop its whole cache.
const reportBytesMax = 1 << 20

// Report collects, on the primary, the keys that a forwarded command reads and writes. The replica needs these keys
// to track what its client caches (CLIENT TRACKING).
type Report struct {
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

// NewReport returns an empty report, or nil if the replica has not asked for one.
func NewReport(client *atollpb.ForwardClient) *Report {
	if !client.GetReportReads() && !client.GetReportWrites() {
		return nil
	}
	return &Report{reads: client.GetReportReads(), writes: client.GetReportWrites()}
}

// reset discards what an earlier attempt at the command has recorded.
func (r *Report) reset() { *r = Report{reads: r.reads, writes: r.writes} }

// record adds the keys that one call has changed and read. The batch holds their locks.
func (r *Report) record(ch *Changes, cmd *Command) {
	r.index = cmd.Applied
	if cmd.Writes {
		r.wrote = r.wrote || ch.all || len(ch.list) > 0
		r.incomplete = r.incomplete || ch.all && len(r.keys) > 0
		for i := range ch.list {
			r.addChanged(ch.at(i), cmd.Served)
		}
	}
	if r.reads && !cmd.Served {
		for _, at := range cmd.Read {
			r.add(cmd.Args[at], accessRead)
		}
	}
}

func (r *Report) addChanged(key []byte, served bool) {
	if r.keys[string(key)]&accessRead != 0 {
		r.add(key, accessOverwritten)
	}
	switch {
	case !r.writes:
	case served:
		r.add(key, accessShared)
	default:
		r.add(key, accessWritten)
	}
}

func (r *Report) add(key []byte, access keyAccess) {
	before := r.keys[string(key)]
	if before == 0 {
		r.bytes += len(key) + trackedKeyOverhead
	}
	if r.incomplete = r.incomplete || r.bytes > reportBytesMax; r.incomplete || before&access != 0 {
		return
	}
	if r.keys == nil {
		r.keys = make(map[string]keyAccess)
	}
	r.keys[string(key)] = before | access
}

// Proto encodes the report after the batch's transaction tx has ended. It returns nil for a nil report.
func (r *Report) Proto(tx *store.Tx) *atollpb.KeyReport {
	switch {
	case r == nil:
		return nil
	case r.incomplete:
		return &atollpb.KeyReport{Incomplete: true}
	}
	m := &atollpb.KeyReport{Index: r.index}
	committed := r.wrote && tx.LogIndex() > 0
	if committed {
		m.Index = tx.LogIndex()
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
