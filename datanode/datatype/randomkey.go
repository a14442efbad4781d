package datatype

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/store"
)

// randomSeeksMax bounds the work of RandomKey.
const randomSeeksMax = 1024

// RandomKey returns a random key of the database. It treats the keys as a trie and descends it, picking uniformly among
// the next bytes at each branch. So the choice isn't uniform: a key that shares its prefix with few others is more
// likely. Every key can be returned, as long as keys differ within their first few hundred bytes. random(n) must return
// a number in [0, n).
func (s Space) RandomKey(random func(int64) int64) ([]byte, bool) {
	return s.randomKey(random, false)
}

// RandomPosition is like RandomKey, but may return a key that has expired. It doesn't have to skip such keys, so its
// work is bounded however many there are.
func (s Space) RandomPosition(random func(int64) int64) []byte {
	key, _ := s.randomKey(random, true)
	return key
}

func (s Space) randomKey(random func(int64) int64, expired bool) ([]byte, bool) {
	prefix := []byte{}
	for seeks := 0; ; {
		var branches [][]byte
		for from := prefix; from != nil && seeks < randomSeeksMax; seeks++ {
			key, alone := s.firstKey(store.KeyBounds{From: from, Prefix: prefix, Loose: true, Expired: expired})
			if key == nil {
				break
			}
			if alone && len(branches) == 0 {
				return key, true
			}
			branches = append(branches, key)
			from = nextBranch(key, len(prefix))
		}
		if len(branches) == 0 {
			return nil, false
		}
		key := branches[random(int64(len(branches)))]
		if len(key) == len(prefix) || seeks >= randomSeeksMax {
			return key, true
		}
		prefix = key[:len(prefix)+1]
	}
}

// firstKey returns a copy of the first key within the bounds, and whether it is the only one.
func (s Space) firstKey(b store.KeyBounds) (key []byte, alone bool) {
	for k := range s.Tx.Keys(s.DB, b) {
		if key != nil {
			return key, false
		}
		key = append([]byte{}, k...) // Not nil, even for the empty key.
	}
	return key, key != nil
}

// nextBranch returns the lower bound of the keys that share the first n bytes of key and have a larger next byte, or
// nil if there can be none. If key has only n bytes, any next byte counts as larger.
func nextBranch(key []byte, n int) []byte {
	switch {
	case len(key) == n:
		return append(bytes.Clone(key), 0)
	case key[n] == 0xff:
		return nil
	}
	next := append([]byte{}, key[:n+1]...)
	next[n]++
	return next
}
