package consensus

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"
)

// bbolt doesn't checksum its data, so a flipped bit on disk would silently change a term, a vote or a command. Each
// Raft log entry therefore has a CRC-32C of its fields at the start of its Extensions, and each value in the stable
// store ends with a CRC-32C of its key and value. A mismatch makes the read fail.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkedLog wraps a log store. It adds a checksum to each entry that is written, and verifies it on reading.
type checkedLog struct{ raft.LogStore }

func logSum(l *raft.Log, extensions []byte) uint32 {
	b := binary.LittleEndian.AppendUint64(nil, l.Index)
	b = binary.LittleEndian.AppendUint64(b, l.Term)
	b = append(b, byte(l.Type))
	sum := crc32.Checksum(b, castagnoli)
	return crc32.Update(crc32.Update(sum, castagnoli, l.Data), castagnoli, extensions)
}

// StoreLog implements raft.LogStore.
func (c checkedLog) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. It adds the checksums to copies, because Raft shares the entries.
func (c checkedLog) StoreLogs(logs []*raft.Log) error {
	sealed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		s := *l
		s.Extensions = append(binary.LittleEndian.AppendUint32(nil, logSum(l, l.Extensions)), l.Extensions...)
		sealed[i] = &s
	}
	return c.LogStore.StoreLogs(sealed)
}

// GetLog implements raft.LogStore.
func (c checkedLog) GetLog(index uint64, l *raft.Log) error {
	if err := c.LogStore.GetLog(index, l); err != nil {
		return err
	}
	if l.Index != index || len(l.Extensions) < 4 {
		return fmt.Errorf("%w: entry %d of the raft log can't be read", ErrDamage, index)
	}
	sum, rest := binary.LittleEndian.Uint32(l.Extensions), l.Extensions[4:]
	if sum != logSum(l, rest) {
		return fmt.Errorf("%w: entry %d of the raft log: its checksum doesn't match", ErrDamage, index)
	}
	if l.Extensions = rest; len(rest) == 0 {
		l.Extensions = nil
	}
	return nil
}

// checkedStable is a stable store whose values carry checksums.
type checkedStable struct{ stableStore }

// stableStore is the key-value store for Raft's current term and vote.
type stableStore interface {
	Set(key, value []byte) error
	Get(key []byte) ([]byte, error)
}

func stableSum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// Set implements raft.StableStore.
func (c checkedStable) Set(key, value []byte) error {
	return c.stableStore.Set(key, binary.LittleEndian.AppendUint32(slices.Clone(value), stableSum(key, value)))
}

// Get implements raft.StableStore.
func (c checkedStable) Get(key []byte) ([]byte, error) {
	b, err := c.stableStore.Get(key)
	if err != nil {
		return nil, err
	}
	if len(b) < 4 || binary.LittleEndian.Uint32(b[len(b)-4:]) != stableSum(key, b[:len(b)-4]) {
		return nil, fmt.Errorf("%w: %s in the raft store: its checksum doesn't match", ErrDamage, key)
	}
	return b[:len(b)-4], nil
}

// SetUint64 implements raft.StableStore.
func (c checkedStable) SetUint64(key []byte, v uint64) error {
	return c.Set(key, binary.BigEndian.AppendUint64(nil, v))
}

// GetUint64 implements raft.StableStore.
func (c checkedStable) GetUint64(key []byte) (uint64, error) {
	b, err := c.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("%w: %s in the raft store has %d bytes, not 8", ErrDamage, key, len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}
