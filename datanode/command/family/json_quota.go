package family

import (
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/internal/value/jsonpath"
	"github.com/atolldb/atoll/datanode/store"
)

// A JSON write stores its value once for each match of its path, which can be far more than the client has sent. In a
// namespace with a quota, the matches are therefore counted before the command runs, and the quota is reserved for
// all of them.

func jsonUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	values := args[3:] // Options count too, and stand for the commas between the values.
	return 0, jsonMoreMatches(tx, db, args[1], args[2]) * int64(totalBytes(values)+len(values))
}

func jsonNumberUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	return 0, jsonMoreMatches(tx, db, args[1], args[2]) * jsondoc.NumberBytesMax
}

// jsonToggleUnsent counts a byte for each match, because false is longer than true.
func jsonToggleUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	if len(args) < 3 {
		return 0, 0
	}
	return 0, jsonMoreMatches(tx, db, args[1], args[2])
}

// jsonCountedPaths is the number of paths of one JSON.MSET whose matches are counted. Each count has its own steps.
const jsonCountedPaths = 4

func jsonMSetUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	for i, counted := 1, 0; i+2 < len(args) && counted < jsonCountedPaths; i += 3 {
		if !jsonpath.IsPlain(args[i+1]) {
			bytes += jsonMoreMatches(tx, db, args[i], args[i+1]) * int64(len(args[i+2]))
			counted++
		}
	}
	return 0, bytes
}

// jsonMoreMatches returns the number of matches of a path after the first. It returns 0 if the command is going to fail.
func jsonMoreMatches(tx *store.Tx, db int, key, path []byte) (n int64) {
	if jsonpath.IsPlain(path) {
		return 0
	}
	defer tx.ResetWorkingMemory()
	var (
		e   jsonpath.Evaluator
		p   jsonpath.Path
		doc datatype.JSON
	)
	e.Reset(tx)
	space := datatype.Space{Tx: tx, DB: tx.DB(db), Buf: new(datatype.Buffers)}
	_ = jsondoc.Catch(func() error { // The command itself reports any error.
		if p.Parse(&e.Scanner, path) == nil && !p.IsStatic() && space.JSON(key, &doc) == nil && doc.Text != nil {
			e.GrantStepsForBytes(len(doc.Text) + len(path))
			n = int64(max(0, len(e.Select(&p, doc.Text))-1))
		}
		return nil
	})
	return n
}

// checkGrowth refuses a write that adds more than it was sent, if the namespace has no room for it. This covers what
// the reservation can't foresee, such as the matches in a document that the same JSON.MSET has just written.
func (j *jsonCall) checkGrowth(bytes int) error {
	if j.Bounded && bytes > totalBytes(j.Args) && int64(bytes) > j.Client.Room() {
		j.Limited++
		return ErrLimitBytes
	}
	return nil
}
