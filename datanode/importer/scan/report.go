package scan

import (
	"cmp"
	"hash/maphash"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// Left is a key that was left out, or converted to another type.
type Left struct {
	DB   int
	Key  string
	Type string // The type as TYPE returns it, or a description of the part of the value that is missing.
	// As is the type that the key has in the target. It is empty if the key, or that part of it, was left out.
	As string
	// Reason is the error because of which a key was left out, although its type can be imported.
	Reason string
	// Estimated means that the key arrives with an estimate for the part that Type describes. This needn't stop an import.
	Estimated bool
}

// typeNames are the names that reports have for the types of Kvrocks, where the table of types has none or another.
var typeNames = map[string]string{
	"sortedint": "sorted integers", "hyperloglog": "HyperLogLog", kvrocksSeries: "time series",
	"bitmap": "bitmap above the source's max-bitmap-to-string-mb",
}

// Kind returns the name under which the key is counted in the import's report.
func (l Left) Kind() string {
	kind := l.Type
	if info := keytype.Named(l.Type).Info(); info.Module != nil {
		kind = info.Noun
	}
	kind = cmp.Or(typeNames[l.Type], kind)
	if l.As != "" {
		kind += " as " + l.As
	}
	if l.Reason != "" {
		kind += ": " + l.Reason
	}
	return kind
}

// Tally collects the keys that were left out or converted, for a target's report. A key is counted once, however often
// it is read.
type Tally struct {
	seed    maphash.Seed
	seen    map[uint64]struct{} // hashes, since a namespace may have millions of JSON documents
	pending []Left
}

// Add records a key, unless it was recorded before.
func (t *Tally) Add(l Left) {
	if t.seen == nil {
		t.seed, t.seen = maphash.MakeSeed(), map[uint64]struct{}{}
	}
	hash := maphash.Comparable(t.seed, l)
	if _, noted := t.seen[hash]; !noted {
		t.seen[hash], t.pending = struct{}{}, append(t.pending, l)
	}
}

// FlushToReport adds the keys recorded since the last call to the target's report.
func (t *Tally) FlushToReport(target *importer.Target) {
	for _, l := range t.pending {
		l.report(target)
	}
	t.pending = t.pending[:0]
}

func (l Left) report(target *importer.Target) {
	if l.As == "" {
		target.ReportSkipped(l.Kind(), l.Key)
	} else {
		target.ReportConverted(l.Kind(), l.Key)
	}
}
