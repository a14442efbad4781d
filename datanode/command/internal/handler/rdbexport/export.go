// Package rdbexport sends a snapshot of a namespace to a client as an RDB file, framed as Redis frames it in its reply to
// SYNC or PSYNC. It sends no faster than the client reads.
package rdbexport

import (
	"crypto/rand"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// idBytes is the length of the replication id and of the end-of-file marker.
const idBytes = 40

// Options are what a client has asked for with REPLCONF.
type Options struct {
	EndMarker     bool   // The client accepts a file that ends with a marker instead of starting with its length.
	FunctionsOnly bool   // The client wants only the functions, and no keys.
	KeysOnly      bool   // Omit AUX fields and functions, which the client got from the first shard.
	NoIndexes     bool   // Omit the search indexes, with which only a server that has RediSearch loads the file.
	FileOnly      bool   // The client expects no writes after the file.
	Port          uint16 // The port at which a replica listens, or 0.
}

// Export is one transfer of a namespace. The caller sets all exported fields, and calls Run once.
type Export struct {
	Snapshot     *store.Tx // A read-only transaction on a snapshot of the namespace.
	Client       Client
	Options      Options
	PSync        bool      // The reply is to PSYNC, and begins with +FULLRESYNC.
	RedisVersion string    // For the file's header.
	Time         time.Time // Likewise.

	space datatype.Space
	keys  int
	bytes int
	err   error // The first error of the client. Nothing is sent after it.
}

// KeyCount returns the number of keys that have been exported.
func (e *Export) KeyCount() int { return e.keys }

// Bytes returns how much has been sent to the client.
func (e *Export) Bytes() int { return e.bytes }

// Run sends the protocol header and the RDB file. Without Options.EndMarker the header must contain the file's length, so
// the file is generated twice from the same snapshot, first only to count its bytes.
func (e *Export) Run() error {
	e.space = datatype.Space{Tx: e.Snapshot, Buf: new(datatype.Buffers)}
	out := sender{e}
	if e.PSync {
		_, _ = fmt.Fprintf(out, "+FULLRESYNC %s %d\r\n", randomID(), 0)
	}
	if e.Options.EndMarker {
		mark := randomID()
		_, _ = fmt.Fprintf(out, "$EOF:%s\r\n", mark)
		e.write(out)
		_, _ = io.WriteString(out, mark)
	} else {
		size := &counter{export: e}
		e.write(size)
		_, _ = fmt.Fprintf(out, "$%d\r\n", size.bytes)
		e.write(out)
	}
	return e.err
}

func randomID() string { return (rand.Text() + rand.Text())[:idBytes] }

// write generates the RDB file. It ignores write errors, because e.err records them.
func (e *Export) write(out io.Writer) {
	version := rdb.Version
	for db := range store.Databases {
		if e.Snapshot.SnapshotCounters(db).Timed > 0 && !e.Options.FunctionsOnly {
			version = rdb.VersionTimed
		}
	}
	w := rdb.NewWriter(out, version)
	if !e.Options.KeysOnly {
		e.writeAuxAndFunctions(w)
	}
	if !e.Options.KeysOnly && !e.Options.FunctionsOnly && !e.Options.NoIndexes {
		e.writeIndexes(w)
	}
	e.keys = 0
	for db := range store.Databases {
		if n := e.Snapshot.SnapshotCounters(db); n.Keys > 0 && !e.Options.FunctionsOnly && w.Err() == nil {
			w.Database(db, uint64(n.Keys), uint64(n.Expires))
			e.writeDatabase(w, db)
		}
	}
	_ = w.Close()
}

func (e *Export) writeAuxAndFunctions(w *rdb.Writer) {
	w.Aux("redis-ver", e.RedisVersion)
	w.Aux("redis-bits", "64")
	w.Aux("ctime", strconv.FormatInt(e.Time.Unix(), 10))
	libraries := e.space.Libraries()
	for _, lib := range libraries.All() {
		code, _ := libraries.Code(lib.Name)
		w.Function(code)
		e.Snapshot.FreeReadRows()
	}
}

func (e *Export) writeDatabase(w *rdb.Writer, db int) {
	e.space.DB = e.Snapshot.DB(db)
	for key, row := range e.Snapshot.SnapshotKeys(e.space.DB) {
		if row.Type == store.TypeStream {
			e.space.EncodeActiveTimes(key, func(part []byte) bool {
				e.Snapshot.ReleaseBudget() // The write may wait for the client.
				w.Aux(rdb.AuxActiveTimes, string(part))
				return w.Err() == nil
			})
		}
		head := false
		e.space.EncodeRDBValue(key, func(form byte, part []byte) bool {
			if !head {
				w.MarkType(key, row.Type)
				w.Key(key, row.ExpireMS, form)
				head = true
			}
			w.Value(part)
			return w.Err() == nil
		})
		if e.keys++; w.Err() != nil {
			return
		}
	}
}
