// Package audit defines the audit record of a metadata change: the actor, the source address, and the old and new
// values. Each record's hash covers the previous record's hash, so changing or removing a record is detectable. Records
// never contain secrets.
package audit

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"time"
)

// Record is one change of the metadata.
type Record struct {
	Revision uint64        `json:"revision" doc:"revision of the change; records are in ascending order of revision"`
	At       time.Time     `json:"at" doc:"time of the change by the clock of the node that proposed it, with millisecond precision"`
	Actor    string        `json:"actor" doc:"id of the admin token or node that made the request, or control for a controller on the leader; token@node for a RESP client, whose token is as reported by that data node"`
	Source   string        `json:"source,omitempty" doc:"network address that the request came from; absent if no client made the request"`
	Action   string        `json:"action" doc:"the kind of change, such as create-namespace"`
	Changes  []FieldChange `json:"changes"`
	Omitted  uint64        `json:"omitted,omitempty" doc:"number of changes beyond the first 64, which are not listed"`
	Previous string        `json:"previous" doc:"hash of the previous record; empty in the first record"`
	Hash     string        `json:"hash" doc:"SHA-256, in hexadecimal, of all other fields in order, including previous"`
}

// FieldChange is the change of one field of a metadata record. An empty Before or After means that the field was or is
// absent.
type FieldChange struct {
	Record string `json:"record" doc:"kind of record that changed, such as namespace, token, node, group or cluster; refusal marks a refused request, with the reason as its id"`
	ID     string `json:"id" doc:"id of the record that changed"`
	Field  string `json:"field"`
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"`
}

// Sum computes the record's hash: the hexadecimal SHA-256 of all fields but Hash, in struct order. Numbers and list
// lengths are encoded as varints, strings as their length and bytes, and times as Unix milliseconds.
func (r *Record) Sum() string {
	s := summer{sha256.New()}
	s.writeNumber(r.Revision)
	s.writeNumber(uint64(r.At.UnixMilli()))
	s.writeString(r.Actor)
	s.writeString(r.Source)
	s.writeString(r.Action)
	s.writeNumber(uint64(len(r.Changes)))
	for _, c := range r.Changes {
		s.writeString(c.Record)
		s.writeString(c.ID)
		s.writeString(c.Field)
		s.writeString(c.Before)
		s.writeString(c.After)
	}
	s.writeNumber(r.Omitted)
	s.writeString(r.Previous)
	return hex.EncodeToString(s.Sum(nil))
}

type summer struct{ hash.Hash }

func (s summer) writeNumber(n uint64) { _, _ = s.Write(binary.AppendUvarint(nil, n)) } // a hash never fails

func (s summer) writeString(t string) {
	s.writeNumber(uint64(len(t)))
	_, _ = s.Write([]byte(t))
}

// Verify checks the hash chain. It returns the index of the first record that was modified or doesn't follow its
// predecessor, or -1 if there is none. The first record's predecessor is not checked, because a cluster drops old
// records.
func Verify(records []Record) int {
	for i := range records {
		r := &records[i]
		if r.Hash != r.Sum() || i > 0 && (r.Previous != records[i-1].Hash || r.Revision <= records[i-1].Revision) {
			return i
		}
	}
	return -1
}
