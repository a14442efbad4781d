package browse

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/internal/base/fairshare"
)

// A cursor is the base64 encoding of a tag byte and a position, such as a key. The tag is the type of the value that is
// paged, or store.TypeNone for keys. A cursor is therefore valid on any node and at any time. The exceptions are a
// position that is too long for a URL, and a key that the token's rules hide: the node stores these, and the cursor has a
// random id and the flag tagStored.
const (
	tagStored        = 0x80
	positionBytesMax = 1 << 10
	storedBytesMax   = 8 << 20 // The total size of a node's stored positions.
)

// ErrCursor means that a cursor is malformed, belongs to another kind of page, or refers to a position that the node no
// longer stores.
var ErrCursor = errors.New("the cursor is invalid or has expired, or the key was replaced: start again from the first page")

// Cursors stores the most recent positions that cursors can't contain. The zero value is ready to use.
type Cursors struct {
	mu    sync.Mutex
	list  []storedPosition // Oldest first.
	bytes int
}

type storedPosition struct {
	namespace uint64
	id        string
	position  []byte
}

// size is what the position counts towards storedBytesMax. The minimum bounds the length of the list.
func (p storedPosition) size() int { return max(len(p.position), positionBytesMax) }

func (c *Cursors) add(namespace uint64, position []byte) []byte {
	p := storedPosition{namespace, rand.Text(), position}
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.bytes+p.size() > storedBytesMax && len(c.list) > 0 {
		c.evict(c.bytes + p.size() - storedBytesMax)
	}
	c.list, c.bytes = append(c.list, p), c.bytes+p.size()
	return []byte(p.id)
}

// evict drops the oldest positions of the namespace that stores the most bytes, until it has freed the given number of
// bytes or that namespace has none left. So a tenant with many cursors evicts its own.
func (c *Cursors) evict(bytes int) {
	sizes := map[uint64]int{}
	for _, p := range c.list {
		sizes[p.namespace] += p.size()
	}
	largest, _ := fairshare.Largest(slices.Values(c.list), func(p storedPosition) int { return sizes[p.namespace] })
	target := c.bytes - bytes
	c.list = slices.DeleteFunc(c.list, func(p storedPosition) bool {
		drop := p.namespace == largest.namespace && c.bytes > target
		if drop {
			c.bytes -= p.size()
		}
		return drop
	})
}

func (c *Cursors) find(namespace uint64, id []byte) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range slices.Backward(c.list) {
		if p.namespace == namespace && p.id == string(id) {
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
	if len(position) > positionBytesMax || t == store.TypeNone && !r.Rules.AllowsKey(position, acl.Read) {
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
