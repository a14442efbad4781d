package family

import (
	"math/rand/v2"
	"strings"
	"sync"
	"unsafe"

	"github.com/atolldb/atoll/datanode/datatype"
)

// Env is what the data commands share. The zero value is ready.
type Env struct {
	// Limits say how long a collection stays one packed row; zero is datatype.DefaultLimits.
	Limits datatype.Limits
	// Random returns a number below n, for the commands that pick; nil is math/rand/v2's.
	Random func(n int64) int64

	calls sync.Pool // of *work
}

// dataCall is what one data command has to work with besides its Ctx: the types, on the session's database,
// and memory that was used before.
type dataCall struct {
	datatype.Space
	buffers datatype.Buffers
	found   stringList
}

// stringList are strings that were collected before their number is known.
type stringList struct {
	bytes []byte
	ends  []int
}

func (w *stringList) add(b []byte) {
	w.bytes = append(w.bytes, b...)
	w.ends = append(w.ends, len(w.bytes))
}

func (w *stringList) len() int { return len(w.ends) }

func (w *stringList) at(i int) []byte {
	from := 0
	if i > 0 {
		from = w.ends[i-1]
	}
	return w.bytes[from:w.ends[i]]
}

// wordBytes is what a command needs for each string that it collects: its end, and perhaps a score and a place in an order.
const wordBytes = 24

// collect adds a string to what w has found, and reports whether a reply of it can still be sent. If not,
// the connection ends at its output limit, and nothing more need be looked for.
func (c *Ctx) collect(w *dataCall, b []byte) bool {
	if f := &w.found; len(f.ends) == cap(f.ends) || len(b) > cap(f.bytes)-len(f.bytes) {
		size := len(f.bytes) + len(b) + wordBytes*f.len()
		w.Tx.Hold(size + size/4) // append grows large slices by a quarter
	}
	w.found.add(b)
	return c.Out.fits(len(w.found.bytes) + bulkOverhead*w.found.len())
}

// stringListRetainBytes bounds what a words keeps for the next command.
const stringListRetainBytes = 64 << 10

func (w *stringList) reset() {
	if cap(w.bytes) > stringListRetainBytes || cap(w.ends) > stringListRetainBytes {
		*w = stringList{}
		return
	}
	w.bytes, w.ends = w.bytes[:0], w.ends[:0]
}

// onData makes a command function out of one that works on rows.
func onData(run func(*Ctx, *dataCall)) func(*Ctx) {
	return func(c *Ctx) {
		env := c.Env
		w, _ := env.calls.Get().(*dataCall)
		if w == nil {
			w = new(dataCall)
		}
		w.Space = datatype.Space{Tx: c.Tx, DB: c.DB, Limits: env.Packing(), Buf: &w.buffers, Events: c.Events, Longest: c.Longest}
		if c.Spec.Flags&FlagReadOnly != 0 {
			w.Looks = &c.Looks
		}
		run(c, w)
		w.Space = datatype.Space{}
		w.buffers.Trim()
		w.found.reset()
		env.calls.Put(w)
	}
}

// reading is the space of a command that also writes, for a key that it looks up to answer with.
func (w *dataCall) reading(c *Ctx) datatype.Space {
	s := w.Space
	s.Looks = &c.Looks
	return s
}

// uncounted returns the space in which a command looks again at keys that it has looked up.
func (w *dataCall) uncounted() datatype.Space {
	s := w.Space
	s.Looks = nil
	return s
}

// Packing returns how long a collection stays one packed row.
func (e *Env) Packing() *datatype.Limits {
	if e.Limits == (datatype.Limits{}) {
		return &datatype.DefaultLimits
	}
	return &e.Limits
}

// random returns a number below n, which is positive.
func (e *Env) random(n int64) int64 {
	if e.Random != nil {
		return e.Random(n)
	}
	return rand.Int64N(n)
}

// allocate returns a slice of n elements, and charges it to the run first.
func allocate[T any](c *Ctx, n int) []T {
	var element T
	c.Tx.Use(n * int(unsafe.Sizeof(element)))
	return make([]T, n)
}

// mapEntryBytes is what an entry of a map takes beside the bytes of its key, about.
const mapEntryBytes = 48

// bit is 1 for true, as commands answer.
func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// is reports whether b is the word, in whatever case.
func is(b []byte, word string) bool {
	return len(b) == len(word) && strings.EqualFold(string(b), word)
}
