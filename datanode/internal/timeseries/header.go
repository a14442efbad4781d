package timeseries

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"math/bits"

	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store"
)

var errCorrupt = errors.New("a row of a time series is malformed")

// header is the Data of a key row. appendTo defines its format.
type header struct {
	Options
	samples     int64 // Including the expired samples that are still stored.
	oldestEnd   int64 // The name of the oldest chunk, if there is one before the tail.
	linksNumber int64 // Names the links row. It grows with each change of that row.
	hasSource   bool
	rules       []Rule // Destination is only set by Series.Links.
	encoder     chunk.Encoder
	tail        []byte
}

// A header's first number has the policy and these flags. Any other bit belongs to a later format, and is refused.
const (
	flagUncompressed = 8 << iota
	flagSource
	flagRare // The fields that most series leave at their defaults are present.
	flagsEnd
)

// A rule's first number has the function and these flags.
const (
	flagEntered = 32 << iota
	flagOverflowed
	flagTracked // A summary follows the rule's state. Since feature.SeriesRuleSummary.
	ruleFlagsEnd
)

// A summary's flags are its coverage, this flag, and flagEntered and flagOverflowed for its state.
const flagHasLast = 4

func flagIf(set bool, flag int64) int64 {
	if set {
		return flag
	}
	return 0
}

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

// floatNumber reverses the bytes of f, which makes the uvarint of a round number short.
func floatNumber(f float64) int64 { return int64(bits.ReverseBytes64(math.Float64bits(f))) }

func (h *header) appendTo(b []byte) []byte {
	e := &h.encoder
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Last.Time))
	b = binary.LittleEndian.AppendUint64(b, math.Float64bits(e.Last.Value))
	rare := h.ChunkBytes != DefaultOptions().ChunkBytes || h.IgnoreMS|floatNumber(h.IgnoreValue)|h.linksNumber != 0
	flags := int64(h.Duplicates) | flagIf(h.Uncompressed, flagUncompressed) | flagIf(h.hasSource, flagSource) | flagIf(rare, flagRare)
	b = appendNumbers(b, flags, h.RetentionMS, h.samples, h.oldestEnd, e.Step, int64(e.Scale), e.Digits<<1^e.Digits>>63)
	if rare {
		b = appendNumbers(b, h.ChunkBytes, h.IgnoreMS, floatNumber(h.IgnoreValue), h.linksNumber, int64(len(h.rules)))
	}
	for i := range h.rules {
		r := &h.rules[i]
		flags := int64(r.Func) | stateFlags(&r.State) | flagIf(r.expired.tracked, flagTracked)
		b = appendNumbers(b, flags, r.Duration, r.Align, r.Start+1)
		b = appendState(b, &r.State)
		if r.expired.tracked {
			b = r.expired.appendTo(b)
		}
	}
	return append(b, h.tail...)
}

func stateFlags(s *aggregate.State) int64 {
	return flagIf(s.Entered, flagEntered) | flagIf(s.Overflowed, flagOverflowed)
}

func appendState(b []byte, s *aggregate.State) []byte {
	return appendNumbers(b, s.Count, floatNumber(s.Value), floatNumber(s.Second), s.Since, s.Time)
}

func (e *summary) appendTo(b []byte) []byte {
	b = appendNumbers(b, e.until)
	if e.until == 0 {
		return b
	}
	flags := int64(e.covers) | flagIf(e.hasLast, flagHasLast) | stateFlags(&e.state)
	b = appendNumbers(b, flags, e.from, floatNumber(e.lastValue))
	return appendState(b, &e.state)
}

// decode reads a key row. It doesn't decode the tail.
func (h *header) decode(row *store.Row) error {
	const lastSampleBytes = 16
	if !row.Spread || len(row.Data) < lastSampleBytes {
		return errCorrupt
	}
	e, r := &h.encoder, reader{b: row.Data, at: lastSampleBytes}
	e.Last = chunk.Sample{Time: int64(binary.LittleEndian.Uint64(r.b)), Value: math.Float64frombits(binary.LittleEndian.Uint64(r.b[8:]))}
	flags := r.upTo(flagsEnd - 1)
	h.Options, h.linksNumber, h.rules = DefaultOptions(), 0, h.rules[:0]
	h.Duplicates, h.Uncompressed, h.hasSource = Policy(flags%flagUncompressed), flags&flagUncompressed != 0, flags&flagSource != 0
	h.RetentionMS, h.samples, h.oldestEnd, e.Step, e.Scale = r.natural(), r.natural(), r.natural(), r.natural(), uint8(r.upTo(chunk.ScaleMax))
	zigzag := r.natural()
	e.Digits = zigzag>>1 ^ -(zigzag & 1)
	if flags&flagRare != 0 {
		h.ChunkBytes, h.IgnoreMS, h.IgnoreValue, h.linksNumber = r.natural(), r.natural(), r.float(), r.natural()
		for range r.upTo(RulesMax) {
			h.rules = append(h.rules, r.rule())
		}
	}
	h.tail = append(h.tail[:0], r.b[r.at:]...)
	if r.failed || h.Duplicates > Sum || e.Last.Time < 0 || (h.samples == 0) != (len(h.tail) == 0) ||
		h.hasSource && len(h.rules) > 0 || h.linkCount() > 0 && h.linksNumber == 0 {
		return errCorrupt
	}
	return nil
}

// reader reads uvarints. One that is malformed or out of range reads as 0, and sets failed.
type reader struct {
	b      []byte
	at     int
	failed bool
}

func (r *reader) upTo(limit uint64) int64 {
	v, n := binary.Uvarint(r.b[r.at:])
	if n <= 0 || v > limit {
		r.failed = true
		return 0
	}
	r.at += n
	return int64(v)
}

func (r *reader) natural() int64 { return r.upTo(math.MaxInt64) }
func (r *reader) signed() int64  { return r.upTo(math.MaxUint64) }
func (r *reader) float() float64 {
	return math.Float64frombits(bits.ReverseBytes64(uint64(r.signed())))
}

func (r *reader) rule() (rule Rule) {
	flags := r.upTo(ruleFlagsEnd - 1)
	rule.Func, rule.Duration, rule.Align, rule.Start = aggregate.Func(flags%flagEntered), r.natural(), r.natural(), r.signed()-1
	rule.State = r.state(flags)
	if flags&flagTracked != 0 {
		rule.expired = r.summary()
	}
	r.failed = r.failed || !rule.valid()
	return rule
}

func (r *reader) state(flags int64) aggregate.State {
	return aggregate.State{
		Count: r.natural(), Value: r.float(), Second: r.float(), Since: r.signed(), Time: r.signed(),
		Entered: flags&flagEntered != 0, Overflowed: flags&flagOverflowed != 0,
	}
}

func (r *reader) summary() summary {
	e := summary{tracked: true, until: r.natural()}
	if e.until == 0 {
		return e
	}
	flags := r.upTo(flagTracked - 1)
	e.covers = coverage(flags &^ (flagHasLast | flagEntered | flagOverflowed))
	e.hasLast = flags&flagHasLast != 0
	e.from = r.upTo(uint64(e.until - 1))
	e.lastValue = r.float()
	e.state = r.state(flags)
	r.failed = r.failed || e.covers > coversAll
	return e
}

// CheckRow verifies a key row, including that its encoder state is the one that its tail leads to.
func CheckRow(row *store.Row) error {
	var h, again header
	if err := h.decode(row); err != nil || h.samples == 0 && row.Count == 0 {
		return err
	}
	samples, err := chunk.Decode(nil, h.tail)
	if err != nil {
		return err
	}
	again = h
	again.tail = encode(&again.encoder, nil, samples)
	older := h.samples - int64(len(samples))
	if !bytes.Equal(again.appendTo(nil), row.Data) || older < int64(row.Count) || older > 0 && (row.Count == 0 || h.oldestEnd >= samples[0].Time) {
		return errCorrupt
	}
	return nil
}

// Counts returns the numbers of a series' samples and of the keys that it names, from its key row alone. Unlike Len, it counts
// the expired samples of the oldest chunk.
func Counts(row *store.Row) (samples, links int64) {
	var h header
	check(h.decode(row))
	return h.samples, h.linkCount()
}

func (h *header) linkCount() int64 { return int64(len(h.rules)) + flagIf(h.hasSource, 1) }
