package exporter

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

func (s *server) buildStream(v *value, key string, emit emitFunc) error {
	b := streamBuilder{key: key, emit: emit, before7: s.before7}
	var err error
	if s.types[keytype.Stream].restore && s.denied["RESTORE"] == nil && v.form == rdb.TypeStream7 {
		err = v.split(key, b.restoreGroups, emit)
	} else {
		err = v.split(key, b.readGroups, func(args ...string) error {
			if args[0] == "XADD" {
				return b.addEntry(args)
			}
			return b.finish(args)
		})
	}
	if s.before7 || s.kvrocks {
		return err
	}
	// Newer versions of Redis lower a group's count of read entries to the stream's count of added ones, which is only right after XSETID.
	for i := 0; i < len(b.counts) && err == nil; i++ {
		err = emit(b.counts[i]...)
	}
	return err
}

// streamBuilder creates a stream without RESTORE. XCLAIM can only make an existing entry pending, so a pending entry that was
// deleted is added as a placeholder, claimed, and deleted again. The consumers' idle times start anew.
type streamBuilder struct {
	key     string
	emit    emitFunc
	before7 bool

	afterEntries [][]string          // The commands that create the groups, and delete the placeholders.
	pending      []datatype.StreamID // The pending entries that haven't been added yet, in ascending order.
	hasEntries   bool
	counts       [][]string // The commands that set the groups' counts of read entries.
	mostRead     int64      // The highest of those counts.
}

func idText(id datatype.StreamID) string { return string(id.AppendText(nil)) }

func (b *streamBuilder) queue(args ...string) { b.afterEntries = append(b.afterEntries, args) }

// readGroups reads the dump of the stream without its entries.
func (b *streamBuilder) readGroups(form byte, body []byte) error {
	var group, consumer string
	deliveries := map[rdb.StreamID]rdb.StreamPart{}
	decoder := rdb.NewDecoder(body, datatype.ErrDump)
	decoder.Stream(rdb.Type(form), func(part rdb.StreamPart) {
		name, _ := part.Text.AppendTo(nil) // Split has validated the dump.
		id := datatype.StreamID(part.ID)
		switch part.Kind {
		case rdb.StreamGroup:
			group = string(name)
			args := []string{"XGROUP", "CREATE", b.key, group, idText(id), "MKSTREAM"}
			if !b.before7 {
				args = append(args, "ENTRIESREAD", decimal(int64(part.Count)))
			}
			b.queue(args...)
			b.counts = append(b.counts, []string{"XGROUP", "SETID", b.key, group, idText(id), "ENTRIESREAD", decimal(int64(part.Count))})
			b.mostRead = max(b.mostRead, int64(part.Count))
		case rdb.StreamPending:
			deliveries[part.ID] = part
			b.pending = append(b.pending, id)
		case rdb.StreamConsumer:
			consumer = string(name)
			if b.before7 { // Redis 5 and 6.0 create a consumer only when it reads. It has no pending entries yet.
				b.queue("XREADGROUP", "GROUP", group, consumer, "STREAMS", b.key, "0")
			} else {
				b.queue("XGROUP", "CREATECONSUMER", b.key, group, consumer)
			}
		case rdb.StreamOwned:
			delivery := deliveries[part.ID]
			b.queue("XCLAIM", b.key, group, consumer, "0", idText(id), "TIME", decimal(int64(delivery.MS)), "RETRYCOUNT", decimal(int64(delivery.Count)), "FORCE", "JUSTID")
		}
	})
	slices.SortFunc(b.pending, datatype.StreamID.Compare)
	b.pending = slices.Compact(b.pending)
	return decoder.Err
}

// restoreGroups restores the dump of the stream without its entries. It raises that dump's count of added entries, which is zero,
// because a server may refuse a group that has read more.
func (b *streamBuilder) restoreGroups(form byte, body []byte) error {
	const addedAt = 8 // After the numbers of nodes and entries, and three ids, which are all zero.
	if err := b.readGroups(form, body); err != nil {
		return err
	}
	raised := rdb.AppendLength(slices.Clone(body[:addedAt]), uint64(b.mostRead))
	return b.emit("RESTORE", b.key, "0", payload(form, append(raised, body[addedAt+1:]...)))
}

// addEntry emits an XADD, after the placeholders that precede its entry.
func (b *streamBuilder) addEntry(xadd []string) error {
	var id datatype.StreamID
	ms, seq, _ := strings.Cut(xadd[2], "-")
	id.MS, _ = strconv.ParseUint(ms, 10, 64) // Split has formatted the id.
	id.Seq, _ = strconv.ParseUint(seq, 10, 64)
	deleted, isPending := slices.BinarySearchFunc(b.pending, id, datatype.StreamID.Compare)
	if err := b.addPlaceholders(deleted); err != nil {
		return err
	}
	if isPending {
		b.pending = b.pending[1:]
	}
	b.hasEntries = true
	return b.emit(xadd...)
}

func (b *streamBuilder) addPlaceholders(count int) error {
	for _, id := range b.pending[:count] {
		if err := b.emit("XADD", b.key, idText(id), "deleted", "1"); err != nil {
			return err
		}
		b.queue("XDEL", b.key, idText(id))
	}
	b.pending = b.pending[count:]
	return nil
}

// finish emits the groups, and the XSETID with which a stream's pieces end.
func (b *streamBuilder) finish(xsetid []string) error {
	if xsetid[0] != "XSETID" {
		return fmt.Errorf("%w: unexpected %s among the pieces of a stream", datatype.ErrDump, xsetid[0])
	}
	if err := b.addPlaceholders(len(b.pending)); err != nil {
		return err
	}
	if !b.hasEntries && len(b.afterEntries) == 0 { // This is how Redis creates an empty stream in an append-only file.
		b.queue("XADD", b.key, "MAXLEN", "0", "0-1", "deleted", "1")
	}
	if b.before7 {
		xsetid = xsetid[:3]
	}
	b.queue(xsetid...)
	for _, args := range b.afterEntries {
		if err := b.emit(args...); err != nil {
			return err
		}
	}
	return nil
}
