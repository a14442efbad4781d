package workload

import (
	"bytes"
	"fmt"
	"iter"
	"regexp"
	"strings"
	"time"
)

// writeID returns the id of a write. The brackets let WriteIDs find it among other bytes.
func writeID(tenant string, number int) string { return fmt.Sprintf("<%s.%d>", tenant, number) }

// Owns reports whether an id is that of one of the tenant's writes.
func (t *Tenant) Owns(id string) bool { return strings.HasPrefix(id, "<"+t.Name+".") }

const writeIDMax = 40

var writeIDForm = regexp.MustCompile(`^<[a-z0-9-]+\.[0-9]+>`)

// WriteIDs yields the ids of the writes that occur in data, such as a piece of a log, each with the offset of its end.
func WriteIDs(data []byte) iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		for offset := 0; ; offset++ {
			skipped := bytes.IndexByte(data[offset:], '<')
			if skipped < 0 {
				return
			}
			offset += skipped
			id := writeIDForm.Find(data[offset:min(len(data), offset+writeIDMax)])
			if id != nil && !yield(string(id), offset+len(id)) {
				return
			}
		}
	}
}

// Promise is a reply which says that a write has the durability of its tenant (P4). It is the write's acknowledgement, or a read that has
// returned the write at a durability at which nobody may read what can still be lost.
type Promise struct {
	ID      string    // Of the write.
	Begun   time.Time // When the write was sent.
	Made    time.Time // When the reply arrived.
	Read    bool
	Waited  bool // WAIT has counted every replica too.
	Request fmt.Stringer
}

// Promises returns the promises about the writes that have begun since a time. No request may be pending.
func (t *Tenant) Promises(since time.Time) (promises []Promise) {
	begun := map[string]time.Time{}
	for _, o := range t.operations {
		if o.isWrite() && o.call.After(since) {
			begun[o.id] = o.call
		}
	}
	for _, o := range t.operations {
		p := Promise{ID: o.id, Made: o.end, Waited: o.copied, Request: o}
		p.Read = o.action == readCurrent || o.action == readLocal
		read := words(o.text)
		if p.Read && len(read) > 0 && t.Durability >= Replicated {
			p.ID = read[len(read)-1]
		} else if !o.isAcknowledgedWrite() {
			continue
		}
		p.Begun = begun[p.ID]
		if !p.Begun.IsZero() {
			promises = append(promises, p)
		}
	}
	return promises
}
