package changefeed

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// pageBytes is the total length of keys from which a page takes no further key.
const pageBytes = 1 << 20

// change names a key, or a whole database.
type change struct {
	db    int
	key   string
	whole bool
}

// Page is the reply to CHANGES READ.
type Page struct {
	Cursor string

	at         position // That of Cursor.
	end        bool
	changes    []change
	seen       map[change]bool
	bytes      int
	countMax   int
	overflowed bool // A change didn't fit.
}

// Idle reports whether the reader has reached the end of the log without finding a change.
func (p *Page) Idle() bool { return p.end && len(p.changes) == 0 }

// add reports whether the reader may pass the edit.
func (p *Page) add(edit store.Edit) bool {
	if edit.DB == store.FunctionsDB || p.seen[change{edit.DB, string(edit.Key), edit.Whole}] {
		return true
	}
	if len(p.changes) >= p.countMax || p.bytes >= pageBytes {
		p.overflowed = true
		return false
	}
	if p.seen == nil {
		p.seen = make(map[change]bool)
	}
	added := change{edit.DB, string(edit.Key), edit.Whole}
	p.seen[added] = true
	p.changes = append(p.changes, added)
	p.bytes += len(edit.Key)
	return true
}

// Reply writes the page.
func (p *Page) Reply(out *family.Reply) {
	out.Array(3)
	out.BulkString(p.Cursor)
	if p.end {
		out.Int(1)
	} else {
		out.Int(0)
	}
	out.Array(len(p.changes))
	for _, c := range p.changes {
		out.Array(2)
		out.Int(int64(c.db))
		if c.whole {
			out.Null()
		} else {
			out.BulkString(c.key)
		}
	}
}
