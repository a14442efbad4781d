package kvrocks

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/importer"
)

// position is the progress of a namespace's import. The target stores it as JSON, so that the import can resume.
type position struct {
	Version int     `json:"version,omitempty"`
	Process process `json:"process"`
	// Seen is a log sequence number. For the keys up to At, the target has all changes up to that number.
	Seen uint64 `json:"seen"`
	At   []byte `json:"at,omitempty"`
	// History identifies the source's log, at Seen or later. A value that was read from the source after History.End
	// belongs to a key that a resumed import reads again: it has a change after Seen, or sorts after At.
	History fingerprint `json:"history,omitzero"`
	// Last is the last key that SCAN has returned. Keys up to it may be in the target.
	Last  []byte `json:"last,omitempty"`
	Whole bool   `json:"whole,omitempty"` // all keys are copied
	// Ending means that all data is imported, and the namespaces only have to be made writable for clients. Some may be
	// writable already.
	Ending bool `json:"ending,omitempty"`
	// SortedInts means that sorted integers keep their type. An import that has begun to store them as sets goes on that way
	// after an upgrade, so that a key's type doesn't depend on when it last changed.
	SortedInts bool `json:"sorted_ints,omitempty"`
}

// positionVersion is the Version of a position from which the import may resume. Older releases copied with DUMP and
// plain SCAN, which may have altered numbers and missed keys.
const positionVersion = 1

// Ending reports whether the import at the stored position has copied everything, and only has to make its namespaces
// writable for clients. Some may be writable already.
func Ending(stored string) bool {
	var p position
	return json.Unmarshal([]byte(importer.MarkOf(stored)), &p) == nil && p.Ending
}

// commonPosition returns a position from which all shards of a namespace can resume, given their marks. Its Version is 0 if there is none.
func commonPosition(marks []string) (common position, err error) {
	for i, mark := range slices.DeleteFunc(slices.Clone(marks), func(mark string) bool { return mark == "" }) {
		var p position
		if json.Unmarshal([]byte(mark), &p) != nil {
			return p, fmt.Errorf("the namespace has a different unfinished import, at position %.100q: end that import with atoll ns end-import NAME, then repeat this command with --replace", mark)
		}
		if p.Whole { // The shard may have any key, which matters if another shard makes the scan go on.
			p.Last = prefixEnd(nil)
		}
		if i == 0 {
			common = p
		}
		if p.Version != common.Version || !p.Process.same(common.Process) || slices.Contains(marks, "") {
			common.Version = 0
		}
		if p.History.End > common.History.End {
			common.History = p.History
		}
		common.At, common.Last = []byte(min(string(common.At), string(p.At))), []byte(max(string(common.Last), string(p.Last)))
		common.Seen, common.Whole, common.Ending = min(common.Seen, p.Seen), common.Whole && p.Whole, common.Ending && p.Ending
	}
	return common, nil
}

// markKeyBytes is the length to which key names are truncated in the stored position.
const markKeyBytes = 128

func (p position) encode() string {
	p.At = p.At[:min(len(p.At), markKeyBytes)] // Truncating is safe: a prefix of At sorts before At.
	if len(p.Last) > markKeyBytes {
		p.Last = prefixEnd(p.Last[:markKeyBytes])
	}
	b, err := json.Marshal(p)
	if err != nil {
		panic(err) // every field has a JSON form
	}
	return string(b)
}

// prefixEnd returns a name that sorts after all names with the prefix.
func prefixEnd(prefix []byte) []byte {
	b := slices.Clone(prefix)
	for len(b) > 0 && b[len(b)-1] == 0xff {
		b = b[:len(b)-1]
	}
	if len(b) == 0 {
		return bytes.Repeat([]byte{0xff}, markKeyBytes+1)
	}
	b[len(b)-1]++
	return b
}
