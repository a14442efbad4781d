package family

import (
	"strings"
	"sync"
	"unsafe"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
)

// Env holds the configuration and the memory pool that all data commands share. The zero value is ready to use.
type Env struct {
	// Limits are the sizes up to which a collection is stored in a single row. The zero value means
	// datatype.DefaultLimits.
	Limits datatype.Limits
	// Random returns a random number in [0, n), for commands such as SPOP. If it is nil, Ctx.Sequence is used.
	Random func(n int64) int64

	calls sync.Pool // The elements are *dataCall.
}

// dataCall is the pooled working state of one data command: access to the data types in the client's database, and
// reusable buffers.
type dataCall struct {
	stream datatype.Stream // The stream of XREAD, XREADGROUP or XACK, which would otherwise be allocated.
	datatype.Space
	buffers datatype.Buffers
	found   stringList
	json    jsonCall
	series  timeseries.Series
}

// stringList collects strings for a reply whose length isn't known in advance.
type stringList struct {
	bytes []byte
	ends  []int
}

func (w *stringList) add(b []byte) {
	w.bytes = appendPieces(growInPieces(w.bytes, len(b)), b)
	w.ends = append(growInPieces(w.ends, 1), len(w.bytes))
}

func (w *stringList) len() int { return len(w.ends) }

func (w *stringList) at(i int) []byte {
	from := 0
	if i > 0 {
		from = w.ends[i-1]
	}
	return w.bytes[from:w.ends[i]]
}

// bulkStrings writes each string of list as a bulk string.
func (r *Reply) bulkStrings(list *stringList) {
	for i := range list.len() {
		r.Bulk(list.at(i))
	}
}

// wordBytes is the memory that a command needs per collected string: its end offset, and possibly a score and a sort
// index.
const wordBytes = 24

// collectForReply appends a string to w.found, and reports whether a reply with all collected strings is still within the
// output limit. If not, the connection will be closed, and the command should stop.
func (c *Ctx) collectForReply(w *dataCall, b []byte) bool {
	if f := &w.found; len(f.ends) == cap(f.ends) || len(b) > cap(f.bytes)-len(f.bytes) {
		size := len(f.bytes) + len(b) + wordBytes*f.len()
		w.Tx.ChargeBuffer(size + size/4) // append grows a large slice by a quarter.
	}
	w.found.add(b)
	return c.Out.ensureRoom(len(w.found.bytes) + bulkOverhead*w.found.len())
}

// stringListRetainBytes is the largest capacity that a stringList retains for the next command.
const stringListRetainBytes = 64 << 10

func (w *stringList) reset() {
	if cap(w.bytes) > stringListRetainBytes || cap(w.ends) > stringListRetainBytes {
		*w = stringList{}
		return
	}
	w.bytes, w.ends = w.bytes[:0], w.ends[:0]
}

// onData adapts a function that needs a dataCall to the signature of Spec.Run.
func onData(run func(*Ctx, *dataCall)) func(*Ctx) {
	return func(c *Ctx) {
		env := c.Env
		w, _ := env.calls.Get().(*dataCall)
		if w == nil {
			w = new(dataCall)
		}
		w.Space = datatype.Space{Tx: c.Tx, DB: c.DB, Limits: env.SingleRowLimits(), Buf: &w.buffers, Quota: c.Quota, Events: c.Events, Longest: c.Longest, Format: c.Format}
		if c.Spec.Flags&FlagReadOnly != 0 {
			w.Looks = c.countedLookups()
		}
		run(c, w)
		c.Tx.ReuseReplacedValues()
		w.Space = datatype.Space{}
		w.buffers.Trim()
		w.found.reset()
		env.calls.Put(w)
	}
}

// countedLookups returns the counts of hits and misses, or nil if the client's lookups don't count.
func (c *Ctx) countedLookups() *datatype.Lookups {
	if c.Exempt {
		return nil
	}
	return &c.Looks
}

// spaceWithHitStats returns a Space whose lookups count as keyspace hits and misses. A write command uses it for the keys that it
// reads.
func (w *dataCall) spaceWithHitStats(c *Ctx) datatype.Space {
	s := w.Space
	s.Looks = c.countedLookups()
	return s
}

// spaceWithoutHitStats returns a Space whose lookups don't count as hits or misses, for keys that the command has already looked
// up.
func (w *dataCall) spaceWithoutHitStats() datatype.Space {
	s := w.Space
	s.Looks = nil
	return s
}

// SingleRowLimits returns the sizes up to which a collection is stored in a single row.
func (e *Env) SingleRowLimits() *datatype.Limits {
	if e.Limits == (datatype.Limits{}) {
		return &datatype.DefaultLimits
	}
	return &e.Limits
}

// random returns a random number in [0, n). n must be positive.
func (c *Ctx) random(n int64) int64 {
	if c.Env.Random != nil {
		return c.Env.Random(n)
	}
	return c.Sequence.Int64N(n)
}

// allocate charges a slice of n elements to the transaction's memory budget, and then allocates it.
func allocate[T any](c *Ctx, n int) []T {
	var element T
	c.Tx.ChargeWorking(n * int(unsafe.Sizeof(element)))
	return make([]T, n)
}

// mapEntryBytes is the approximate memory of a map entry, not counting the contents of its key.
const mapEntryBytes = 48

// bit returns 1 for true and 0 for false, as integer replies have it.
func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// is reports whether b equals word, ignoring case.
func is(b []byte, word string) bool {
	return len(b) == len(word) && strings.EqualFold(string(b), word)
}
