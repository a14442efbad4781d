package browse

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/store"
)

// A cursor is the base64 encoding of a tag byte and a position, such as a key. The tag is the type of the value that is
// paged, or store.TypeNone for keys. A cursor is therefore valid on any node and at any time. The exception is a
// position that is too long for a URL: the node stores it, and the cursor has its hash and the flag tagStored.
const (
	tagStored        = 0x80
	positionBytesMax = 1 << 10
	storedBytesMax   = 8 << 20 // The total size of a node's stored positions.
)

// ErrCursor means that a cursor is malformed, belongs to another kind of page, or refers to a position that the node no
// longer stores.
var ErrCursor = errors.New("the cursor is invalid or has expired, or the key was replaced: start again from the first page")

// Cursors stores the most recent long positions. The zero value is ready to use.
type Cursors struct {
	mu    sync.Mutex
	list  []storedPosition // Oldest first.
	bytes int
}

type storedPosition struct {
	namespace uint64
	hash      [sha256.Size]byte
	position  []byte
}

func (c *Cursors) add(namespace uint64, position []byte) []byte {
	hash := sha256.Sum256(position)
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.bytes+len(position) > storedBytesMax && len(c.list) > 0 {
		c.evict(c.bytes + len(position) - storedBytesMax)
	}
	c.list, c.bytes = append(c.list, storedPosition{namespace, hash, position}), c.bytes+len(position)
	return hash[:]
}

// evict drops the oldest positions of the namespace that stores the most bytes, until it has freed the given number of
// bytes or that namespace has none left. So a tenant with many cursors evicts its own.
func (c *Cursors) evict(bytes int) {
	sizes, largest := map[uint64]int{}, c.list[0].namespace
	for _, p := range c.list {
		if sizes[p.namespace] += len(p.position); sizes[p.namespace] > sizes[largest] {
			largest = p.namespace
		}
	}
	target := c.bytes - bytes
	c.list = slices.DeleteFunc(c.list, func(p storedPosition) bool {
		drop := p.namespace == largest && c.bytes > target
		if drop {
			c.bytes -= len(p.position)
		}
		return drop
	})
}

func (c *Cursors) find(namespace uint64, hash []byte) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range slices.Backward(c.list) {
		if p.namespace == namespace && string(p.hash[:]) == string(hash) {
			return slices.Clip(p.position), nil
		}
	}
	return nil, ErrCursor
}

// encodeCursor returns the cursor for a position, or "" if position is nil. It may retain position.
func (r *Reader) encodeCursor(t store.Type, position []byte) string {
	tag := byte(t)
	if position == nil {
		return ""
	}
	if len(position) > positionBytesMax {
		tag, position = tag|tagStored, r.Cursors.add(r.Namespace, position)
	}
	return base64.RawURLEncoding.EncodeToString(append([]byte{tag}, position...))
}

// decodeCursor returns the position in r.After, or nil for the first page. The error is ErrCursor.
func (r *Reader) decodeCursor(t store.Type) ([]byte, error) {
	b, err := base64.RawURLEncoding.DecodeString(r.After)
	switch {
	case r.After == "":
		return nil, nil
	case err != nil || len(b) == 0 || b[0]&^tagStored != byte(t):
		return nil, ErrCursor
	case b[0]&tagStored != 0:
		return r.Cursors.find(r.Namespace, b[1:])
	}
	return b[1:], nil
}
