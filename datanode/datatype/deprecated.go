package datatype

import (
	"iter"

	"github.com/atolldb/atoll/datanode/store"
)

// Deprecated: Use Lookups.
//
//go:fix inline
type Looks = Lookups

// Deprecated: Use store.Type.Name.
//
//go:fix inline
func TypeName(t store.Type) string { return t.Name() }

// EachBehind calls fn for the members after last, in the order of their hash codes. The set must be spread.
//
// Deprecated: Use Scan.
func (z *ZSet) EachBehind(last []byte, fn func(member []byte, score float64) bool) {
	for name, v := range z.memberRows(z.boundAfterMember(last)) {
		score, err := decodeScore(v)
		check(err)
		if !fn(z.memberFromRowName(name), score) {
			return
		}
	}
}

// Deprecated: Use EncodeRDBValue.
func (s Space) FileValue(key []byte, out func(form byte, part []byte) bool) {
	s.EncodeRDBValue(key, out)
}

// Deprecated: Use NextFieldExpiry.
func (s Space) NextField(key []byte) int64 { return s.NextFieldExpiry(key) }

// Deprecated: Use Notify.
func (s Space) Tell(name string, key []byte) { s.Notify(name, key) }

// Deprecated: Use NotifyInDB.
func (s Space) TellIn(db store.DB, name string, key []byte) { s.NotifyInDB(db, name, key) }

// Deprecated: Use NewList.
func (s Space) FreshList(key []byte) List { return s.NewList(key) }

// Deprecated: Use NewSet.
func (s Space) FreshSet(key []byte) Set { return s.NewSet(key) }

// Deprecated: Use NewZSet.
func (s Space) FreshZSet(key []byte) ZSet { return s.NewZSet(key) }

// Deprecated: Use SetStringNoCopy.
func (s Space) LendString(key, value []byte, expireMS int64) { s.SetStringNoCopy(key, value, expireMS) }

// Deprecated: Use StringParts.
func (s Space) Parts(key []byte, row *store.Row, from, to int64) iter.Seq[[]byte] {
	return s.StringParts(key, row, from, to)
}

// Deprecated: Use MaxStoredBytes.
func (h BloomHeader) Growth(items int) int64 { return h.MaxStoredBytes(items) }

// Deprecated: Use Discard.
func (c *collection) GiveUp() { c.Discard() }

// Deprecated: Use IsMultiRow.
func (c *collection) Spread() bool { return c.IsMultiRow() }

// Deprecated: Use SaveAndNotify.
func (c *collection) SaveAs(name string) { c.SaveAndNotify(name) }

// Deprecated: Use ChargeTo.
func (d *Dump) CountIn(tx *store.Tx) { d.ChargeTo(tx) }

// Deprecated: Use NeedsSplit.
func (d *Dump) Large() bool { return d.NeedsSplit() }

// Deprecated: Use EachAfter.
func (h *Hash) EachBehind(last []byte, fn func(field, value []byte) bool) { h.EachAfter(last, fn) }

// Deprecated: Use FieldExpiry.
func (h *Hash) Time(field []byte) (ms int64, ok bool) { return h.FieldExpiry(field) }

// Deprecated: Use EachWithExpiry.
func (h *Hash) EachTimed(fn func(field, value []byte, ms int64) bool) { h.EachWithExpiry(fn) }

// Deprecated: Use SaveAndNotify.
func (h *Hash) SaveAs(name string) { h.SaveAndNotify(name) }

// Deprecated: Use CachedCount.
func (h *HLL) Cached() (uint64, bool) { return h.CachedCount() }

// Deprecated: Use SetCachedCount.
func (h *HLL) SetCached(n uint64) { h.SetCachedCount(n) }

// Deprecated: Use MergeFrom.
func (h *HLL) Raise(to *HLLRegisters) { h.MergeFrom(to) }

// Deprecated: Use BufferBytes.
func (e *Events) Held() int { return e.BufferBytes() }

// Deprecated: Use PopN.
func (l *List) Take(front bool, n int64, fn func(value []byte) bool) { l.PopN(front, n, fn) }

// Deprecated: Use EachAfter.
func (s *Set) EachBehind(last []byte, fn func(member []byte) bool) { s.EachAfter(last, fn) }

// Deprecated: Use RandomForRemoval.
func (s *Set) Draw(random func(int64) int64) []byte { return s.RandomForRemoval(random) }

// Deprecated: Use KeyExists.
func (s *Stream) There() bool { return s.KeyExists() }

// Deprecated: Use LastEntryID.
func (s *Stream) Top() (top StreamID, ok bool) { return s.LastEntryID() }

// Deprecated: Use DestroyGroup.
func (s *Stream) Destroy(g *Group) { s.DestroyGroup(g) }

// Deprecated: Use CheckDeliverySize.
func (s *Stream) Room(n uint64) error { return s.CheckDeliverySize(n) }

// Deprecated: Use EnsureReleasedConsumer.
func (g *Group) Released() *Consumer { return g.EnsureReleasedConsumer() }

// Deprecated: Use MarkSeen.
func (c *Consumer) Seen() { c.MarkSeen() }

// Deprecated: Use MarkActive.
func (c *Consumer) Active() { c.MarkActive() }

// Deprecated: Use NextDeliveryCount.
func (p *Pending) NextCount() uint64 { return p.NextDeliveryCount() }

// Deprecated: Use BytesLeftInSubFilter.
func (b *Bloom) Remaining(offset int64) int64 { return b.BytesLeftInSubFilter(offset) }

// Deprecated: Use ItemCount.
func (h BloomHeader) Items() uint64 { return h.ItemCount() }

// Deprecated: Use FilterCount.
func (h BloomHeader) Filters() int { return h.FilterCount() }

// Deprecated: Use EachIncludingExpired.
func (h *Hash) EachStored(last []byte, fn func(field, value []byte, ms int64) bool) {
	h.EachIncludingExpired(last, fn)
}

// Deprecated: Use EntryAndGroupBytes.
func (s *Stream) Sizes() (entries, groups uint64) { return s.EntryAndGroupBytes() }

// Deprecated: Use NewDeleter.
func (s *Stream) Deleter(policy RefPolicy, opened *Group) *Deleter {
	return s.NewDeleter(policy, opened)
}

// Deprecated: Use RandomKeyIncludingExpired.
func (s Space) RandomPosition(random func(int64) int64) []byte {
	return s.RandomKeyIncludingExpired(random)
}

// Deprecated: Use DeleteForOverwrite.
func (s Space) ReplaceKey(key []byte) bool { return s.DeleteForOverwrite(key) }

// Deprecated: Use DeleteKeyAndNotify.
func (s Space) RemoveKey(key []byte) bool { return s.DeleteKeyAndNotify(key) }

// Deprecated: Use CheckJSONSize.
func (s Space) MayStoreJSON(before, after int) error { return s.CheckJSONSize(before, after) }

// Deprecated: Use StringEquals.
func (s Space) Equal(key []byte, row *store.Row, value []byte) bool {
	return s.StringEquals(key, row, value)
}

// Deprecated: Use StringDigest.
func (s Space) Digest(key []byte, row *store.Row) uint64 { return s.StringDigest(key, row) }

// Deprecated: Compare the end of the edited part with StringLen.
func (e *StringEdit) Grown() bool { return e.from+int64(len(e.Data)) > StringLen(&e.row) }

// Deprecated: Use AppendFilter.
func (h BloomHeader) Append(f SubFilter) BloomHeader { return h.AppendFilter(f) }

// Deprecated: Use DistanceIfInside.
func (g *GeoArea) Distance(p GeoPoint) (meters float64, ok bool) { return g.DistanceIfInside(p) }

// Deprecated: Use ScoreRanges.
func (g *GeoArea) Ranges() []ScoreRange { return g.ScoreRanges() }

// Deprecated: Use MergeInto.
func (h *HLL) Merge(into *HLLRegisters) error { return h.MergeInto(into) }

// Deprecated: Use InvalidateCachedCount.
func (h *HLL) Invalidate() { h.InvalidateCachedCount() }

// Deprecated: Use Backtrack.
func (l *LCS) Walk() (text []byte, matches []Match) { return l.Backtrack() }

// Deprecated: Use ResolveRange.
func (l *List) Range(start, stop int64) (from, n int64) { return l.ResolveRange(start, stop) }

// Deprecated: Use ElementAt.
func (l *List) Index(index int64) ([]byte, bool) { return l.ElementAt(index) }

// Deprecated: Use AddNew.
func (s *Set) Append(member []byte) { s.AddNew(member) }

// Deprecated: Use MergeInput.
func (s *Set) Members() Members { return s.MergeInput() }

// Deprecated: Use AddNew.
func (z *ZSet) Append(member []byte, score float64) { z.AddNew(member, score) }

// Deprecated: Use MergeInput.
func (z *ZSet) Members() Members { return z.MergeInput() }

// Deprecated: Use FullSpan.
func (z *ZSet) All() Span { return z.FullSpan() }

// Deprecated: Use SpanByScore.
func (z *ZSet) ByScore(r ScoreRange) Span { return z.SpanByScore(r) }

// Deprecated: Use SpanByLex.
func (z *ZSet) ByLex(r LexRange) Span { return z.SpanByLex(r) }

// Deprecated: Use SpanByRank.
func (z *ZSet) ByRank(start, stop int64, reverse bool) Span {
	return z.SpanByRank(start, stop, reverse)
}

// Deprecated: Use SpanAfter.
func (z *ZSet) After(score float64, member []byte) Span { return z.SpanAfter(score, member) }

// Deprecated: Use SetLastDelivered.
func (g *Group) SetLast(last StreamID, read int64) { g.SetLastDelivered(last, read) }

// Deprecated: Use PendingEntry.
func (g *Group) Get(id StreamID) (Pending, bool) { return g.PendingEntry(id) }

// Deprecated: Use RecordDelivery.
func (g *Group) Deliver(id StreamID, c *Consumer, old *Pending, deliveredMS, count uint64) {
	g.RecordDelivery(id, c, old, deliveredMS, count)
}

// Deprecated: Use AdvanceLastDelivered.
func (g *Group) Advance(id StreamID) { g.AdvanceLastDelivered(id) }

// Deprecated: Use EachPending.
func (c *Consumer) Each(from StreamID, fn func(id StreamID) bool) { c.EachPending(from, fn) }

// Deprecated: Use IsZero.
func (a StreamID) Zero() bool { return a.IsZero() }

// Deprecated: Use MinStringLen.
func (f BitField) End() int64 { return f.MinStringLen() }

// Deprecated: Use BitArrayBytes.
func (b *Bloom) Len() int64 { return b.BitArrayBytes() }

// Deprecated: Use BitArrayBytes.
func (h BloomHeader) Bytes() (n int64) { return h.BitArrayBytes() }

// Deprecated: Use StoredBytes.
func (d *Dump) Bytes() int64 { return d.StoredBytes() }

// Deprecated: Use EachRunText.
func (h *HLL) EachRun(fn func(text string) bool) { h.EachRunText(fn) }

// Deprecated: Use EntriesRead.
func (g *GroupInfo) Read() int64 { return g.EntriesRead() }
