package kvrocks

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/atolldb/atoll/datanode/importer"
)

// place is how far a namespace is. It is stored as the mark of the namespace's import.
type place struct {
	Version int     `json:"version,omitempty"`
	Process process `json:"process"`
	// Seen is the sequence number up to which the target has the changes of the keys up to At.
	Seen uint64 `json:"seen"`
	At   []byte `json:"at,omitempty"`
	// Last is the last key that SCAN has returned. Keys up to it may be in the target.
	Last  []byte `json:"last,omitempty"`
	Whole bool   `json:"whole,omitempty"` // all keys are copied
	// Ending says that the import is complete, and only has to open the namespaces. Some of them may be open already.
	Ending bool `json:"ending,omitempty"`
}

// placeVersion marks a copy that can be resumed. A copy without it was read by DUMP and plain SCAN, so it may have changed numbers and lack keys.
const placeVersion = 1

// Ending reports whether an import at a position has everything, and only has to open its namespaces. Some may be open already.
func Ending(position string) bool {
	var p place
	return json.Unmarshal([]byte(importer.MarkOf(position)), &p) == nil && p.Ending
}

// markKey is how many bytes of a key's name a mark holds.
const markKey = 128

func (p place) mark() string {
	p.At = p.At[:min(len(p.At), markKey)] // all keys up to a prefix are copied too
	if len(p.Last) > markKey {
		p.Last = behind(p.Last[:markKey])
	}
	b, err := json.Marshal(p)
	if err != nil {
		panic(err) // every field has a JSON form
	}
	return string(b)
}

// behind returns a name that sorts after all names with a prefix.
func behind(prefix []byte) []byte {
	b := slices.Clone(prefix)
	for len(b) > 0 && b[len(b)-1] == 0xff {
		b = b[:len(b)-1]
	}
	if len(b) == 0 {
		return bytes.Repeat([]byte{0xff}, markKey+1)
	}
	b[len(b)-1]++
	return b
}
