package datatype

import (
	"bytes"
	"strconv"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/zeebo/xxh3"
)

// String returns the string at key. It is valid until the key is written.
func (s Space) String(key []byte) (value []byte, ok bool, err error) {
	row, ok, err := s.StringRow(key)
	if row.Spread {
		return s.joinPieces(key, &row), ok, err
	}
	return row.Data, ok, err
}

// StringRow returns the row of the string at key, for callers that only need its expiry or a range of it. Pass the row
// to StringParts to read the bytes. The error is ErrWrongType.
func (s Space) StringRow(key []byte) (row store.Row, ok bool, err error) {
	ok = s.Tx.Read(s.DB, key, &row)
	s.countLookup(key, ok)
	if ok && row.Type != store.TypeString {
		return store.Row{}, false, ErrWrongType
	}
	return row, ok, nil
}

// StringEquals reports whether the string at key equals value. row is the key's row. If the lengths differ, nothing more is
// read. A long string is only read up to the first difference.
func (s Space) StringEquals(key []byte, row *store.Row, value []byte) bool {
	if StringLen(row) != int64(len(value)) {
		return false
	}
	for part := range s.StringParts(key, row, 0, int64(len(value))) {
		if !bytes.HasPrefix(value, part) {
			return false
		}
		value = value[len(part):]
	}
	return true
}

// StringDigest returns the 64-bit XXH3 hash of the string at key. row is the key's row.
func (s Space) StringDigest(key []byte, row *store.Row) uint64 {
	if !row.Spread {
		return xxh3.Hash(row.Data)
	}
	h := xxh3.New()
	for part := range s.StringParts(key, row, 0, StringLen(row)) {
		_, _ = h.Write(part) // Writing to a hash never fails.
	}
	return h.Sum64()
}

// SetString replaces whatever is at key by a string with that expiry (Unix milliseconds, 0: none). An
// expiry that has passed deletes the key.
func (s Space) SetString(key, value []byte, expireMS int64) {
	s.setString(key, value, expireMS, false)
}

// SetStringNoCopy is like SetString, but doesn't copy a long value. The caller must not modify it until the transaction
// ends.
func (s Space) SetStringNoCopy(key, value []byte, expireMS int64) {
	s.setString(key, value, expireMS, true)
}

func (s *Space) setString(key, value []byte, expireMS int64, lent bool) {
	if expireMS != 0 && expireMS <= s.Tx.Now() {
		s.notifyBeforeWrite(s.DB, key, false)
		s.Tx.Delete(s.DB, key)
		s.Tx.SignalModifiedKey(s.DB, key)
		return
	}
	if s.needsPieces(key, int64(len(value)), s.Limits.stringLimit().Whole) {
		s.setPieces(key, store.TypeString, value, expireMS, lent)
		return
	}
	s.put(key, store.Row{Type: store.TypeString, ExpireMS: expireMS, Data: value})
}

// Append appends suffix to the string at key, and returns the new length. It creates a missing key, and keeps the
// expiry of an existing one.
func (s Space) Append(key, suffix []byte) (int64, error) {
	row, ok, err := s.StringRow(key)
	if err != nil {
		return 0, err
	}
	size := StringLen(&row)
	if err := s.checkStringGrowth(&row, size+int64(len(suffix))); err != nil {
		return 0, err
	}
	if ok && len(suffix) == 0 {
		s.Tx.SignalModifiedKey(s.DB, key)
		return size, nil
	}
	return s.overwriteStringRange(key, row, size, suffix), nil
}

// checkStringGrowth returns an error if the string may not grow to the length to.
func (s Space) checkStringGrowth(row *store.Row, to int64) error {
	switch {
	case to > MaxStringBytes:
		return ErrTooLong
	case s.Longest != 0 && to > s.Longest && to > StringLen(row):
		return ErrTooLongHere
	}
	return nil
}

// SetRange overwrites the string at key starting at offset, and returns the new length. A shorter string is zero-padded
// first. An empty value changes nothing.
func (s Space) SetRange(key []byte, offset int64, value []byte) (int64, error) {
	row, _, err := s.StringRow(key)
	if err != nil {
		return 0, err
	}
	if len(value) == 0 {
		return StringLen(&row), nil
	}
	if offset > MaxStringBytes {
		return 0, ErrTooLong
	}
	if err := s.checkStringGrowth(&row, offset+int64(len(value))); err != nil {
		return 0, err
	}
	return s.overwriteStringRange(key, row, offset, value), nil
}

// Range converts an inclusive range of Redis offsets, where negative ones count from the end, to the half-open range
// [from, to) in a string of n bytes.
func Range(n, start, end int64) (from, to int64) {
	if start < 0 && end < 0 && start > end {
		return 0, 0
	}
	if start < 0 {
		start = max(n+start, 0)
	}
	if end < 0 {
		end = max(n+end, 0)
	}
	end = min(end, n-1)
	if start > end || n == 0 {
		return 0, 0
	}
	return start, end + 1
}

// Increment adds delta to the integer at key. A missing key counts as 0. The key keeps its expiry.
func (s Space) Increment(key []byte, delta int64) (int64, error) {
	row, ok, err := s.StringRow(key)
	if err != nil {
		return 0, err
	}
	if row.Spread { // A string that spans several rows is too long to be an integer.
		return 0, ErrNotInteger
	}
	sum, err := add(row.Data, ok, delta)
	if err != nil {
		return 0, err
	}
	s.Buf.edit = strconv.AppendInt(s.Buf.edit[:0], sum, 10)
	s.putStringKeepTTL(key, row, s.Buf.edit)
	return sum, nil
}

// add parses text as an integer and adds delta, checking for overflow. If there is false, the value is missing and
// counts as 0.
func add(text []byte, there bool, delta int64) (int64, error) {
	var n int64
	if there {
		var ok bool
		if n, ok = ParseInt(text); !ok {
			return 0, ErrNotInteger
		}
	}
	sum := n + delta
	if (n < 0) == (delta < 0) && (sum < 0) != (n < 0) {
		return 0, ErrOverflow
	}
	return sum, nil
}

// IncrementFloat adds increment to the number at key, in long double arithmetic like Redis. It returns the sum as text,
// valid until the next change.
func (s Space) IncrementFloat(key, increment []byte) ([]byte, error) {
	row, ok, err := s.StringRow(key)
	if err != nil {
		return nil, err
	}
	value := row.Data
	if row.Spread {
		if row.Length >= longDoubleMaxChars {
			return nil, ErrNotFloat
		}
		value = s.joinPieces(key, &row)
	}
	if !ok {
		value = nil
	} else if value == nil {
		value = []byte{}
	}
	sum, err := FloatSum(s.Buf.edit[:0], value, increment)
	if err != nil {
		return nil, err
	}
	if s.Longest != 0 && int64(len(sum)) > s.Longest && len(sum) > len(value) {
		return nil, ErrTooLongHere
	}
	s.Buf.edit = sum
	s.putStringKeepTTL(key, row, sum)
	return sum, nil
}

// putStringKeepTTL writes a string that keeps the expiry of the row it replaces.
func (s *Space) putStringKeepTTL(key []byte, old store.Row, value []byte) {
	s.put(key, store.Row{Type: store.TypeString, ExpireMS: old.ExpireMS, Data: value})
}
