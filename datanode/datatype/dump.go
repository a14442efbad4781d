package datatype

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math/bits"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// A dump is a DUMP payload (rdb.c, cluster.c): the RDB type byte, the value, two bytes of version, and a CRC64 of the
// preceding bytes, both in little endian. DUMP writes what Redis 7.0 can read, except that a hash with expiring fields
// is written as Redis 7.4 does. RESTORE reads the encodings of Redis 2.4 to 8.12 and of Valkey up to 10, for the types
// that Atoll has. The types that Redis has through modules are encoded as these modules' values.
const dumpFooter = 10

// AppendDumpSum appends the CRC64 of dump, which consists of a type byte, a value and a version.
func AppendDumpSum(dst, dump []byte) []byte {
	return binary.LittleEndian.AppendUint64(dst, rdb.Sum(0, dump))
}

// appendFooter appends the version of Redis 7.0 and the checksum to the dump in dst[start:].
func appendFooter(dst []byte, start int) []byte {
	dst = binary.LittleEndian.AppendUint16(dst, rdb.Version)
	return AppendDumpSum(dst, dst[start:])
}

// checksum is rdb.Sum in steps. budget may be nil.
func checksum(budget *work.Budget, sum uint64, b []byte) uint64 {
	for step := range slices.Chunk(b, dumpPartBytes) {
		budget.Spend(work.Compute(len(step)))
		sum = rdb.Sum(sum, step)
	}
	return sum
}

// Dump is an RDB-encoded value whose content hasn't been validated yet.
type Dump struct {
	form rdb.Type
	kind store.Type
	body []byte
	// ignoreRules drops the compaction rules of a time series. It is set for a DUMP payload, but not for a value of an RDB file.
	ignoreRules bool
	estimated   bool // Set by readTDigest: see HasLostObservation.

	memory *dumpMemory // Nil if buffers aren't charged to a transaction.
	// split disables the size limits of a transaction. Split sets it, because it writes the value in many transactions.
	split bool
}

// dumpMemory charges the buffers of one pass over a dump to a transaction's memory. LZF can expand 88 times, so each
// buffer is charged at its real size before it is allocated.
type dumpMemory struct {
	tx    *store.Tx
	bytes int
}

// grow charges n more bytes. It panics with a store.Refusal if the transaction may not use them.
func (m *dumpMemory) grow(n int) {
	if m != nil {
		m.bytes += n
		m.tx.ChargeBuffer(m.bytes)
	}
}

// budget returns the transaction's budget of work, which may be nil.
func (m *dumpMemory) budget() *work.Budget {
	if m == nil {
		return nil
	}
	return store.WorkBudget(m.tx)
}

// ChargeTo charges the buffers that are allocated to read the dump to the memory of tx.
func (d *Dump) ChargeTo(tx *store.Tx) { d.memory = &dumpMemory{tx: tx} }

// newReader begins a pass over the dump. The buffers of the previous pass are garbage by now.
func (d *Dump) newReader() dumpReader {
	if d.memory != nil {
		d.memory.bytes = 0
	}
	return dumpReader{Decoder: decoder(d.body), memory: d.memory, unbounded: d.split}
}

// errDumpTooLarge is for a value that one command can't write.
var errDumpTooLarge = fmt.Errorf("%w: a restored value may be at most %d bytes, and its elements, each of which is stored with a copy of the key's name, may total at most %d bytes",
	store.ErrTooLarge, store.MaxTxBytes, store.MaxSpillBytes)

// openFooter verifies a dump's footer. It returns the bytes before the footer, and whether Redis or Valkey wrote the
// dump. The error is ErrDumpFooter.
func openFooter(budget *work.Budget, b []byte) ([]byte, rdb.Flavour, error) {
	end := len(b) - dumpFooter
	if end < 0 || binary.LittleEndian.Uint64(b[end+2:]) != checksum(budget, 0, b[:end+2]) {
		return nil, 0, ErrDumpFooter
	}
	flavour, ok := rdb.DumpFlavour(int(binary.LittleEndian.Uint16(b[end:])))
	if !ok {
		return nil, 0, ErrDumpFooter
	}
	return b[:end], flavour, nil
}

// OpenDump returns ErrDumpFooter if a dump's footer is wrong, and ErrDump if its type is unsupported.
func OpenDump(b []byte) (Dump, error) { return openDump(nil, b) }

// OpenDump is like the function OpenDump, and counts the checksum as work of the transaction.
func (s Space) OpenDump(b []byte) (Dump, error) { return openDump(store.WorkBudget(s.Tx), b) }

func openDump(budget *work.Budget, b []byte) (Dump, error) {
	b, flavour, err := openFooter(budget, b)
	if err != nil {
		return Dump{}, err
	}
	if flavour == rdb.Redis {
		d := decoder(b)
		d.SkipKeyAttributes()
		b = d.Rest
	}
	if len(b) == 0 {
		return Dump{}, ErrDump
	}
	d, err := OpenValue(b[0], b[1:], flavour)
	d.ignoreRules = true
	return d, err
}

// OpenValue is OpenDump for a value from an RDB file (rdb.Record), which has a type byte and a body but no footer. It
// returns ErrDump for an unsupported type. The body isn't copied, and Space.Restore validates it.
func OpenValue(form byte, body []byte, f rdb.Flavour) (Dump, error) {
	t := rdb.TypeOf(form, f)
	dataType := t.Layout().DataType
	if t == rdb.TypeModule {
		dataType = rdb.ModuleOf(body).DataType()
	}
	if dataType == 0 {
		return Dump{}, ErrDump
	}
	return Dump{form: t, kind: dataType.KeyType(), body: body}, nil
}

// Type returns the type of the value.
func (d *Dump) Type() store.Type { return d.kind }

// dumpItem is a string value, a list element, a member with its score, or a field with its value. It is only valid
// during the callback.
type dumpItem struct {
	name, value []byte
	score       float64
	ms          int64 // The expiry of a field or member in Unix milliseconds, or 0.
}

// expired reports whether the item has expired at now.
func (i *dumpItem) expired(now int64) bool { return i.ms != 0 && i.ms <= now }

// itemStoredBytes returns the bytes of an item's rows, not counting the key's name.
func (d *Dump) itemStoredBytes(i *dumpItem) int {
	n := len(i.name) + len(i.value)
	if d.kind == store.TypeZSet {
		n = 2 * (n + scoreSize)
	}
	return n
}

// dumpSize is the number and total size of a dump's live items, and the number of expired ones.
type dumpSize struct {
	items, bytes, expired int
	largest               int // bytes of the largest item
	longest               int // bytes of the longest element, field or value
}

// validateAndMeasure validates the whole dump and returns its size. The error is ErrDump if it is malformed, and store.ErrTooLarge
// if one transaction could not write it.
func (d *Dump) validateAndMeasure(key []byte, now int64) (size dumpSize, err error) {
	if d.kind == store.TypeStream {
		size.bytes, err = d.readStream(len(key), nil)
		return size, err
	}
	var hashes []uint64
	seed := maphash.MakeSeed()
	written := 0
	err = d.each(func(i *dumpItem) error {
		if i.expired(now) {
			size.expired++
		} else {
			size.items++
			size.bytes += d.itemStoredBytes(i)
			size.largest = max(size.largest, d.itemStoredBytes(i))
			size.longest = max(size.longest, len(i.name), len(i.value))
		}
		rows := 1
		if d.kind == store.TypeZSet {
			rows = 2 // by member and by score
		}
		written += d.itemStoredBytes(i)
		if i.ms != 0 {
			rows += 2
			written += 2 * (len(i.name) + timeBytes)
		}
		written += rows * len(key) // Every row repeats the key.
		switch {
		case len(i.name) > MaxStringBytes || len(i.value) > MaxStringBytes:
			return ErrDump
		case i.ms != 0 && !i.expired(now) && d.kind == store.TypeSet:
			return ErrMemberTimes
		case len(i.name) > NameMax && d.kind != store.TypeString && d.kind != store.TypeList:
			return ErrLongName
		case !d.split && (size.bytes > store.MaxTxBytes || written > store.MaxSpillBytes):
			return errDumpTooLarge
		}
		if d.kind != store.TypeString && d.kind != store.TypeList {
			if n := len(hashes); n == cap(hashes) {
				more := max(n, 16)
				d.memory.grow(8 * more)
				hashes = slices.Grow(hashes, more)
			}
			hashes = append(hashes, maphash.Bytes(seed, i.name))
		}
		return nil
	})
	if err == nil && (size.items+size.expired == 0 || d.hasDuplicates(seed, hashes)) { // Redis has no empty collections
		err = ErrDump
	}
	return size, err
}

// hasDuplicates reports whether a name occurs twice. It only compares names whose hashes collide.
func (d *Dump) hasDuplicates(seed maphash.Seed, hashes []uint64) bool {
	sortHashes(d.memory.budget(), hashes, 1<<63)
	twice := map[uint64]bool{}
	for i := 1; i < len(hashes); i++ {
		if hashes[i] == hashes[i-1] {
			twice[hashes[i]] = true
		}
	}
	if len(twice) == 0 {
		return false
	}
	seen := map[string]bool{}
	return d.each(func(i *dumpItem) error {
		if !twice[maphash.Bytes(seed, i.name)] {
			return nil
		}
		if seen[string(i.name)] {
			return ErrDump
		}
		d.memory.grow(len(i.name))
		seen[string(i.name)] = true
		return nil
	}) != nil
}

// sortHashes sorts hashes that agree in all bits above bit. Partitioning by one bit has no unpredictable branch, so it is
// faster than slices.Sort for all but the shortest slices.
func sortHashes(budget *work.Budget, hashes []uint64, bit uint64) {
	const stepHashes, fewHashes = 4096, 8
	if len(hashes) <= fewHashes || bit == 0 {
		budget.Spend(work.CachedRow * time.Duration(len(hashes)))
		slices.Sort(hashes)
		return
	}
	low := 0
	for i, hash := range hashes {
		if i%stepHashes == 0 {
			budget.Spend(work.Compute(4 * min(len(hashes)-i, stepHashes)))
		}
		hashes[i] = hashes[low]
		hashes[low] = hash
		low += 1 - bits.OnesCount64(hash&bit)
	}
	sortHashes(budget, hashes[:low], bit>>1)
	sortHashes(budget, hashes[low:], bit>>1)
}

// StoredBytes returns the stored size of the dump's value, or 0 if the dump is malformed.
func (d *Dump) StoredBytes() int64 { return operationsOf(d.kind).size(d) }

func (d *Dump) totalItemBytes() int64 {
	size, err := d.validateAndMeasure(nil, 0)
	if err != nil {
		return 0
	}
	return int64(size.bytes)
}

// Restore replaces the value at key with the dump's, and records the keyspace events. It validates the whole dump
// before it writes anything. expireMS is the expiry in Unix milliseconds, or 0. If it has passed, the key is deleted.
// The errors are ErrDump, ErrMemberTimes, ErrLongName, ErrTooLongHere, store.ErrTooLarge, and those that name a limit of
// the value's type. The caller checks that the cluster's format version allows the dump's Type.
func (s Space) Restore(key []byte, d Dump, expireMS int64) error {
	d.ChargeTo(s.Tx)
	return operationsOf(d.kind).restore(s, key, &d, expireMS)
}

// itemWriter writes the unexpired items of a validated dump to c, whose key doesn't exist, and saves the value.
type itemWriter func(d *Dump, c collection) error

// restoreItems returns the restore operation of a type that Redis has without modules.
func restoreItems(write itemWriter) func(Space, []byte, *Dump, int64) error {
	return func(s Space, key []byte, d *Dump, expireMS int64) error {
		return s.restoreWith(write, key, d, expireMS)
	}
}

func (s Space) restoreWith(write itemWriter, key []byte, d *Dump, expireMS int64) error {
	size, err := d.validateAndMeasure(key, s.Tx.Now())
	if err == nil && d.kind == store.TypeString {
		err = s.checkStringGrowth(&store.Row{}, int64(size.bytes))
	}
	// Reject an element that is longer than any argument a client may send.
	if err == nil && s.Longest != 0 && int64(size.longest) > s.Longest {
		err = ErrTooLongHere
	}
	if err != nil {
		return err
	}
	if expireMS != 0 && expireMS <= s.Tx.Now() {
		s.DeleteKeyAndNotify(key)
		return nil
	}
	// Rows are charged to the transaction as they are written, and are moved to disk in steps. So only one item at a
	// time needs extra memory, for its decompressed copy.
	if d.kind != store.TypeString || !s.needsPieces(key, int64(size.bytes), s.Limits.stringLimit().Whole) {
		d.memory.grow(size.largest)
	}
	s.DeleteKey(key)
	gone := size.expired > 0 && size.items == 0
	c := collection{Space: s, key: key, row: store.Row{Type: d.kind, ExpireMS: expireMS}, packed: emptyPacked[:]}
	if gone {
		s.notifyBeforeWrite(s.DB, key, true)
	} else if err = write(d, c); err != nil {
		return err
	}
	s.Notify("restore", key)
	if size.expired > 0 && d.kind == store.TypeHash { // Redis 7.4 restores these fields too, and then removes them
		s.Notify(EventFieldsExpired, key)
	}
	if gone {
		s.Notify("del", key)
	}
	return nil
}

// restoreModule returns the restore operation of a module's type. prepare validates the whole dump, and returns a
// function that writes it to a key that doesn't exist.
func restoreModule(prepare func(s Space, key []byte, d *Dump, expireMS int64) (write func(), err error)) func(Space, []byte, *Dump, int64) error {
	return func(s Space, key []byte, d *Dump, expireMS int64) error {
		write, err := prepare(s, key, d, expireMS)
		switch {
		case err != nil:
			return err
		case expireMS != 0 && expireMS <= s.Tx.Now():
			s.DeleteKeyAndNotify(key)
		default:
			s.DeleteKey(key)
			write()
			s.Notify("restore", key)
		}
		return nil
	}
}

func (d *Dump) restoreString(c collection) error {
	return d.each(func(i *dumpItem) error {
		c.SetString(c.key, i.name, c.row.ExpireMS)
		return nil
	})
}

func (d *Dump) restoreList(c collection) error {
	l := List{c}
	err := d.each(func(i *dumpItem) error {
		l.Push(false, i.name)
		return nil
	})
	l.Save()
	return err
}

func (d *Dump) restoreSet(c collection) error {
	set := Set{c}
	err := d.each(func(i *dumpItem) error {
		if !i.expired(set.Tx.Now()) {
			set.AddNew(i.name)
		}
		return nil
	})
	set.Save()
	return err
}

func (d *Dump) restoreZSet(c collection) error {
	z := ZSet{c}
	err := d.each(func(i *dumpItem) error {
		z.AddNew(i.name, i.score)
		return nil
	})
	z.Save()
	return err
}

func (d *Dump) restoreStream(c collection) error {
	st := Stream{collection: c}
	_, err := d.readStream(len(c.key), &st)
	st.Save()
	return err
}

func (d *Dump) restoreHash(c collection) error {
	h := Hash{collection: c}
	err := d.each(func(i *dumpItem) error {
		if i.expired(h.Tx.Now()) {
			return nil
		}
		h.addNew(i.name, i.value)
		switch {
		case i.ms == 0:
		case h.row.Spread:
			h.addExpiryRows(i.name, i.ms)
		default:
			h.setExpiry(i.name, i.ms)
		}
		return nil
	})
	h.Save()
	return err
}
