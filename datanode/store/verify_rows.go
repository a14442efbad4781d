package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/cockroachdb/pebble/v2"
)

// verifyAllRows reads every row of an opened store, checks that the rows are consistent, and compares them with the stored
// counters.
func (v *verifier) verifyAllRows() error {
	if err := v.recordTableSpans(); err != nil {
		return err
	}
	if err := v.verifySystemRows(); err != nil {
		return err
	}
	for at := uint64(1); at != 0; {
		id, ok := v.nextNamespace(at)
		if !ok {
			break
		}
		if err := v.verifyNamespace(id); err != nil {
			return err
		}
		at = id + 1
	}
	if !v.replayed {
		return nil
	}
	for n := range v.store.allNamespaces { // Also check the counters of keyspaces that have no rows.
		for _, ks := range n.keyspaces() {
			if !v.audited[ks] && !v.damaged[ks.ns.id] {
				(&keyspaceAudit{v: v, ks: ks}).checkCounters()
			}
		}
	}
	return nil
}

// reportNamespace reports a problem with a namespace's rows.
func (v *verifier) reportNamespace(id uint64, format string, args ...any) {
	v.report(replog.Finding{File: v.path(pebbleDir), Offset: -1, What: fmt.Sprintf(format, args...), Namespaces: []uint64{id}})
}

// verifySystemRows checks that the node's own rows are well-formed. loadSystemRows has already decoded those that the store
// needs.
func (v *verifier) verifySystemRows() error {
	it, err := v.store.db.NewIter(pebble.IterOptions{LowerBound: []byte{0}, UpperBound: []byte{1}})
	if err != nil {
		return fmt.Errorf("read system rows: %w", err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		v.sum.Rows++
		k, good := parseRowKey(it.Key())
		value, err := it.ValueAndErr()
		if err == nil && good && k.kind != sysPosition {
			ns, rest, known := decodeNumber(k.rest)
			n, _, second := decodeNumber(rest)
			mapped, _, third := decodeNumber(value)
			switch {
			case k.kind == sysImport && known:
				_, err = decodeImport(rest, value)
			case k.kind == sysCopy && known:
				_, err = decodeCopy(value)
			case k.kind > sysCopy, !known, k.kind != sysPurged && !second:
				good = false
			case k.kind == sysMapping && (!third || n >= Databases || v.store.Namespace(ns).findKeyspace(mapped) == nil):
				good = false
			case k.kind == sysDropped:
				_, _, good = decodeDetachment(value)
			}
		}
		if err != nil || !good {
			v.report(replog.Finding{File: v.path(pebbleDir), Offset: -1, What: fmt.Sprintf("system row %x can't be read: %v", it.Key(), err), All: true})
		}
	}
	if err := it.Close(); err != nil {
		v.report(replog.Finding{File: v.path(pebbleDir), Offset: -1, What: fmt.Sprintf("system rows can't be read: %v", err), All: true})
	}
	return nil
}

// nextNamespace returns the lowest namespace ID, not less than id, that has rows. After a read error, it picks the next
// ID among the namespaces that the caller of Verify expects or that the scan has already found.
func (v *verifier) nextNamespace(id uint64) (next uint64, ok bool) {
	it, err := v.store.db.NewIter(pebble.IterOptions{LowerBound: appendNumber(nil, id)})
	if err == nil {
		if it.First() {
			next, _, ok = decodeNumber(it.Key())
		}
		err = it.Close()
	}
	if err == nil {
		return next, ok
	}
	for _, known := range v.knownNamespaces() {
		if known >= id {
			return known, true
		}
	}
	v.report(replog.Finding{File: v.path(pebbleDir), Offset: -1, What: fmt.Sprintf("rows of namespaces from %d on can't be read: %v", id, err)})
	return 0, false
}

func (v *verifier) verifyNamespace(id uint64) error {
	n := v.store.Namespace(id)
	v.clean = make(map[*keyspace]bool)
	prefix := namespacePrefix(id)
	rows, broken, err := v.verifyRange(n, prefix, prefixEnd(prefix))
	// The initial seek may have failed on a damaged block of another namespace, so try each keyspace separately.
	if broken != nil && rows == 0 {
		broken = nil
		for _, ks := range n.keyspaces() {
			more, b, e := v.verifyRange(n, ks.prefix, prefixEnd(ks.prefix))
			rows, broken, err = rows+more, errors.Join(broken, b), errors.Join(err, e)
		}
	}
	if err != nil {
		return err
	}
	v.sum.Rows += rows
	if rows > 0 {
		v.sum.Namespaces = append(v.sum.Namespaces, id)
	}
	switch {
	// All rows of this namespace were read, so the error came from the next namespace's rows.
	case broken != nil && v.replayed && v.fullyRead(n):
	case broken != nil:
		v.damaged[id] = true
		v.reportNamespace(id, "rows can't be read: %v", broken)
	case rows > 0 && n.purged.Load():
		v.reportNamespace(id, "%d rows of a deleted namespace were not purged", rows)
	}
	return nil
}

// verifyRange checks the rows of a namespace in [lower, upper). broken is the read error that ended the scan early, and
// err is a failure of the check itself.
func (v *verifier) verifyRange(n *Namespace, lower, upper []byte) (rows uint64, broken, err error) {
	it, err := v.store.db.NewIter(pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return 0, nil, fmt.Errorf("read rows: %w", err)
	}
	var a *keyspaceAudit
	for ok := it.First(); ok; ok = it.Next() {
		rows++
		if rows%1024 == 0 && v.ctx.Err() != nil {
			return rows, nil, errors.Join(v.ctx.Err(), it.Close())
		}
		value, err := it.ValueAndErr()
		if err != nil {
			break // it.Close returns the same error below.
		}
		k, good := parseRowKey(it.Key())
		if !good {
			v.reportNamespace(n.id, "row %x is malformed: its key lacks a keyspace or a row kind", it.Key())
			continue
		}
		if a == nil || a.ks.number != k.ks {
			a.checkCounters()
			a = v.newKeyspaceAudit(n.keyspace(k.ks))
		}
		a.checkRow(k, it.Key(), value)
	}
	broken = it.Close()
	if broken == nil {
		a.checkCounters()
	} else if a != nil {
		v.clean[a.ks] = a.countersMatch()
	}
	return rows, broken, nil
}

// fullyRead reports whether, in every keyspace of the namespace, the scan has found all rows that the counters claim.
func (v *verifier) fullyRead(n *Namespace) bool {
	for _, ks := range n.keyspaces() {
		if !v.clean[ks] && (v.audited[ks] || !(&keyspaceAudit{v: v, ks: ks}).countersMatch()) {
			return false
		}
	}
	return true
}

// keyspaceAudit recounts and cross-checks the rows of one keyspace.
type keyspaceAudit struct {
	v        *verifier
	ks       *keyspace
	orphaned bool // The keyspace was dropped by FLUSHDB or belongs to no database, so its remaining rows don't count.
	// staged is set while a restore is loading the keyspace. Rows arrive in key order, so a Redis key may still lack
	// the rows of its members and its row in the expiry index.
	staged   bool
	findings int
	slots    hashslot.Range

	keys, bytes, expires, timed, garbage int64
	// The number of keys that expire or have expiring fields, and the number of rows in the expiry index.
	due, indexed int64
	// Large values are stored in groups of rows. spread is the number of groups that the keys' main rows call for, and
	// groups is the number that were found. A collection's members form one group. A stream's consumer groups, or the
	// expiry times of a hash's fields, form a second group.
	spread, groups int64
	group          []byte
}

const findingsMax = 20 // The most findings that are reported for one keyspace.

func (v *verifier) newKeyspaceAudit(ks *keyspace) *keyspaceAudit {
	a := &keyspaceAudit{v: v, ks: ks, orphaned: ks.dropped.Load(), slots: hashslot.All()}
	if v.check.Slots != nil && ks.number != functionsDB {
		a.slots = v.check.Slots(placement.ShardID(ks.ns.id))
	}
	v.audited[ks] = true
	if set := ks.detached.Load(); set != nil {
		a.staged = set.flushID == 0
	}
	if a.isMoveTarget() {
		return a
	}
	if _, ok := ks.database(); !ok && !a.orphaned && ks.number != functionsDB && ks.detached.Load() == nil {
		a.orphaned = true
		a.reportProblem("keyspace %d has rows, but is not used by any database and isn't marked for deletion", ks.number)
	}
	return a
}

// expectsAllRows reports whether the keyspace should hold all of its rows, so that they can be cross-checked. That isn't so
// while the keyspace is being deleted or restored, or while a move is copying it.
func (a *keyspaceAudit) expectsAllRows() bool { return !a.orphaned && !a.staged && !a.isMoveTarget() }

// isMoveTarget reports whether a move is copying the namespace. Its counters and mappings then don't match its rows yet.
func (a *keyspaceAudit) isMoveTarget() bool { return a.ks.ns.CopyState().Phase == placement.Incoming }

func (a *keyspaceAudit) reportProblem(format string, args ...any) {
	a.findings++
	if a.findings <= findingsMax {
		a.v.reportNamespace(a.ks.ns.id, format, args...)
	}
}

func (a *keyspaceAudit) checkRow(k rowKey, key, value []byte) {
	switch k.kind {
	case kindKey:
		a.checkKeyRow(k, value)
	case kindExpiry:
		a.checkExpiryRow(k)
	case kindTag:
		a.checkTagIndexRow(k)
	case kindGarbage:
		if _, w := binary.Uvarint(value); w <= 0 || len(k.rest) != 8 {
			a.reportProblem("garbage marker %x, which marks the rows of a removed value for deletion, can't be read", key)
		}
		a.garbage++
	case kindSchema, kindIndex:
		if a.slots != hashslot.All() {
			a.reportProblem("row %x belongs to a search index, which a shard with the slots %v can't have", key, a.slots)
		}
		a.bytes += int64(len(k.rest) + len(value))
	case kindMember, kindScore, kindEntry, kindGroup, kindTime:
		n, w := binary.Uvarint(k.rest)
		if w <= 0 || n > uint64(len(k.rest)-w) || uint64(len(k.rest)-w)-n < 8 {
			a.reportProblem("row %x, which holds part of a large value, has a malformed key", key)
			return
		}
		name := k.rest[w+int(n)+8:]
		if group := key[:len(key)-len(name)]; !bytes.Equal(group, a.group) {
			a.group = bytes.Clone(group)
			if a.expectsAllRows() {
				a.checkRowGroup(k, k.rest[w:w+int(n)], binary.BigEndian.Uint64(k.rest[w+int(n):]))
			}
		}
	default:
		a.reportProblem("row %x is of the unknown kind %d", key, k.kind)
	}
}

func (a *keyspaceAudit) checkKeyRow(k rowKey, value []byte) {
	r, err := decodeRow(value)
	layout := r.Type.Layout()
	if err == nil && (!r.Spread || layout == keytype.Entries || layout == keytype.HeaderAndBytes) && a.v.check.Row != nil {
		err = a.v.check.Row(r)
	}
	if err != nil {
		a.reportProblem("%s: %v", quote(k.rest), err)
		return
	}
	if slot := hashslot.Of(k.rest); !a.slots.Contains(slot) {
		a.reportProblem("%s is in slot %d, but is stored in shard %d, which has the slots %v", quote(k.rest), slot, k.ns, a.slots)
	}
	a.keys++
	a.bytes += rowBytes(len(k.rest), value, &r)
	if r.ExpireMS != 0 {
		a.expires++
	}
	if r.NextMS != 0 {
		a.timed++
	}
	if r.nextExpiry() != 0 {
		a.due++
	}
	if r.Spread {
		if r.Count > 0 {
			a.spread++
		}
		if r.Groups > 0 || r.Timed > 0 {
			a.spread++
		}
		if top := a.v.sum.Applied.Versions; a.v.replayed && r.Version > top {
			a.reportProblem("%s has version %d, but the highest allocated version is %d", quote(k.rest), r.Version, top)
		}
	}
}

// checkExpiryRow checks that a row of the expiry index matches the expiry time of its key. finish checks that there are as
// many index rows as expiring keys. Together, these checks prove the index correct.
func (a *keyspaceAudit) checkExpiryRow(k rowKey) {
	a.indexed++
	if len(k.rest) < 8 {
		a.reportProblem("row %x of the expiry index can't be read", k.rest)
		return
	}
	if !a.expectsAllRows() {
		return
	}
	ms, key := int64(binary.BigEndian.Uint64(k.rest)), k.rest[8:]
	r, ok := a.keyRow(key)
	if !ok || r.nextExpiry() != ms {
		a.reportProblem("%s is in the expiry index with time %d, but expires at %d", quote(key), ms, r.nextExpiry())
	}
}

// checkRowGroup checks one group of a large collection's rows, such as its members, against the counts and sizes in the
// key's main row.
func (a *keyspaceAudit) checkRowGroup(k rowKey, key []byte, version uint64) {
	r, ok := a.keyRow(key)
	if !ok || !r.Spread || r.Version != version {
		v, ok := a.get(appendGarbageRow(nil, a.ks.prefix, version))
		if _, w := binary.Uvarint(v); !ok || w <= 0 || !bytes.Equal(v[w:], key) {
			a.reportProblem("rows of the value of %s, version %d, are orphaned: they have no key row and no garbage marker that would get them deleted", quote(key), version)
		}
		return
	}
	layout := r.Type.Layout()
	if (layout == keytype.Entries) != (k.kind == kindEntry || k.kind == kindGroup) || layout != keytype.TimedMembers && k.kind == kindTime {
		a.reportProblem("%s has type %d, but has rows of kind %d, which that type doesn't use", quote(key), r.Type, k.kind)
		return
	}
	if k.kind == kindScore {
		return
	}
	a.groups++
	switch {
	case layout == keytype.Entries:
		a.checkStream(k.kind, key, r)
		if k.kind == kindGroup {
			a.checkTags(key, version)
		}
		return
	case k.kind == kindTime:
		a.checkFieldExpiries(key, r)
		return
	}
	members, size := a.sumSubRows(kindMember, key, version)
	scores, more := a.sumSubRows(kindScore, key, version)
	size += more
	if r.Timed > 0 {
		_, more = a.sumSubRows(kindTime, key, version)
		size += more
	}
	if members != r.Count || size != r.Bytes && !r.IsChargedFullSize() {
		a.reportProblem("%s records %d members in %d bytes, but has %d members in %d bytes", quote(key), r.Count, r.Bytes, members, size)
	}
	if (layout == keytype.ScoredMembers) != (scores > 0) || scores > 0 && scores != members {
		a.reportProblem("%s, of type %d, has %d members and %d scores", quote(key), r.Type, members, scores)
	}
	switch {
	case layout == keytype.Sequence:
		a.checkList(key, r)
	case r.Type.IsByteArray():
		a.checkPieces(key, r)
	}
}

// checkStream checks the counts and sizes in a stream's key row against its entry rows or its consumer group rows,
// depending on kind.
func (a *keyspaceAudit) checkStream(kind byte, key []byte, r Row) {
	rows, size := a.sumSubRows(kind, key, r.Version)
	switch {
	case kind == kindGroup && size != r.Groups:
		a.reportProblem("%s records %d bytes for its consumer groups, but they take %d", quote(key), r.Groups, size)
	case kind == kindEntry && (rows != r.Count || size != r.Bytes-r.Groups):
		a.reportProblem("%s records %d entries in %d bytes, but has %d entries in %d bytes", quote(key), r.Count, r.Bytes-r.Groups, rows, size)
	}
}

// checkPieces checks that each piece of a byte array has a valid number and size, and doesn't extend past the end of the
// array.
func (a *keyspaceAudit) checkPieces(key []byte, r Row) {
	most := (r.Length + 1<<r.Piece - 1) >> r.Piece
	for name, piece := range a.subRows(kindMember, key, r.Version) {
		size := uint64(len(piece))
		if len(name) != headSize || binary.BigEndian.Uint64(name) >= most || size > 1<<r.Piece || binary.BigEndian.Uint64(name)<<r.Piece+size > r.Length {
			a.reportProblem("%s, a string of %d bytes in pieces of %d bytes, has an invalid piece %x of %d bytes", quote(key), r.Length, 1<<r.Piece, name, size)
			return
		}
	}
}

// checkList checks that a list's elements have the indexes that its key row records.
func (a *keyspaceAudit) checkList(key []byte, r Row) {
	var runs [][2]uint64
	if err := r.walkListRuns(func(index, count uint64) bool {
		runs = append(runs, [2]uint64{index, count})
		return true
	}); err != nil {
		a.reportProblem("%s: %v", quote(key), err)
		return
	}
	var want, left uint64
	for name := range a.subRows(kindMember, key, r.Version) {
		if left == 0 && len(runs) > 0 {
			want, left, runs = runs[0][0], runs[0][1], runs[1:]
		}
		if len(name) != headSize || binary.BigEndian.Uint64(name) != want {
			a.reportProblem("%s, a list that starts at index %d, lacks element %d, and has row %x in its place", quote(key), r.Head, want, name)
			return
		}
		want, left = want+1, left-1
	}
}

func (a *keyspaceAudit) sumSubRows(kind byte, key []byte, version uint64) (rows, size uint64) {
	for name, value := range a.subRows(kind, key, version) {
		rows++
		if kind == kindGroup {
			size += SubSizeAt(key, SubGroup, name, value)
		} else {
			size += SubSize(name, value)
		}
	}
	return rows, size
}

// subRows yields the names and values of a large collection's rows of one kind. It ignores read errors, because the main
// scan in verifyRange reports them.
func (a *keyspaceAudit) subRows(kind byte, key []byte, version uint64) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		prefix := appendSubPrefix(nil, a.ks.prefix, kind, key, version)
		it, err := a.v.store.db.NewIter(pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
		if err != nil {
			return
		}
		defer func() { _ = it.Close() }()
		for ok := it.First(); ok && yield(it.Key()[len(prefix):], it.Value()); {
			ok = it.Next()
		}
	}
}

func (a *keyspaceAudit) keyRow(key []byte) (r Row, ok bool) {
	value, ok := a.get(appendKeyRow(nil, a.ks.prefix, key))
	if !ok {
		return Row{}, false
	}
	r, err := decodeRow(value)
	return r, err == nil
}

func (a *keyspaceAudit) get(key []byte) ([]byte, bool) {
	value, closer, err := a.v.store.db.Get(key)
	if err != nil {
		return nil, false
	}
	value = bytes.Clone(value)
	_ = closer.Close()
	return value, true
}

// checkCounters compares the recounted totals with the keyspace's stored counters, and reports any differences.
func (a *keyspaceAudit) checkCounters() {
	if a == nil {
		return
	}
	ks := a.ks
	have, want := a.storedAndActualCounts()
	if a.expectsAllRows() {
		if a.indexed != a.due {
			a.reportProblem("keyspace %d has %d keys that expire, but its expiry index has %d rows", ks.number, a.due, a.indexed)
		}
		if a.spread != a.groups {
			a.reportProblem("keyspace %d has %d collections whose members should be stored in separate rows, but %d that have such rows", ks.number, a.spread, a.groups)
		}
	}
	a.v.clean[ks] = a.countersMatch()
	if a.v.replayed && have != want {
		a.reportProblem("keyspace %d counts keys, bytes, expiries, hashes with expiring fields and garbage markers as %v, but its rows add up to %v", ks.number, have, want)
	}
	if a.findings > findingsMax {
		a.v.reportNamespace(ks.ns.id, "and %d more findings in keyspace %d", a.findings-findingsMax, ks.number)
	}
}

// storedAndActualCounts returns the keyspace's stored counters (have) and the totals that were recounted from its rows (want).
func (a *keyspaceAudit) storedAndActualCounts() (have, want [5]int64) {
	have = [...]int64{a.ks.keys.Load(), a.ks.bytes.Load(), a.ks.expires.Load(), a.ks.timed.Load(), a.ks.garbage.Load()}
	if a.isMoveTarget() {
		return have, have
	}
	if !a.orphaned {
		want = [...]int64{a.keys, a.bytes, a.expires, a.timed, a.garbage}
	}
	return have, want
}

// countersMatch reports whether the recounted totals match the stored counters and each other, which means that the scan has
// found all rows of the keyspace.
func (a *keyspaceAudit) countersMatch() bool {
	have, want := a.storedAndActualCounts()
	return have == want && (!a.expectsAllRows() || a.indexed == a.due && a.spread == a.groups)
}

// quote formats a key for a message, truncating a long key.
func quote(key []byte) string {
	const most = 64
	if len(key) > most {
		return fmt.Sprintf("key %q and %d bytes more", key[:most], len(key)-most)
	}
	return fmt.Sprintf("key %q", key)
}
