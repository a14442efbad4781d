package datatype

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/store"
)

// These bound the work of RandomKey.
const (
	randomSeeksMax   = 1024 // Seeks in one descent.
	randomExpiredMax = 4096 // Expired keys that the first descent passes.
	randomTriesMax   = 32   // Further descents, which may end at an expired key.
)

// RandomKey returns a random key of the database. It treats the keys as a trie and descends it, picking uniformly among
// the next bytes at each branch. So the choice isn't uniform: a key that shares its prefix with few others is more
// likely. Every key can be returned, as long as keys differ within their first few hundred bytes. random(n) must return
// a number in [0, n).
//
// If it meets only expired keys, it returns the key that expires next. If there is none, but there are keys without an
// expiry, it picks among all keys, and after a few tries returns an expired one, as a replica of Redis does. So it
// reports no key only if none is left.
func (s Space) RandomKey(random func(int64) int64) ([]byte, bool) {
	d := keyDescent{Space: s}
	key := d.descend(random)
	if key == nil && d.expiredSeen > randomExpiredMax {
		key = s.Tx.FindKeyExpiringLater(s.DB)
		if c := s.Tx.Counters(s.DB); key == nil && c.Keys > c.Expires {
			key = s.RandomKeyIncludingExpired(random)
			for try := 1; try < randomTriesMax && key != nil && !s.Exists(key); try++ {
				key = s.RandomKeyIncludingExpired(random)
			}
		}
	}
	return key, key != nil
}

// RandomKeyIncludingExpired is like RandomKey, but treats expired keys like all others.
func (s Space) RandomKeyIncludingExpired(random func(int64) int64) []byte {
	d := keyDescent{Space: s, withExpired: true}
	return d.descend(random)
}

// keyDescent is one search for a random key.
type keyDescent struct {
	Space
	withExpired bool
	expiredSeen int
}

// descend returns a random key, or nil if it finds none.
func (d *keyDescent) descend(random func(int64) int64) (chosen []byte) {
	prefix := []byte{}
	for seeks := 0; ; {
		var branches [][]byte
		for from := prefix; from != nil && seeks < randomSeeksMax; seeks++ {
			key, alone := d.firstKey(from, prefix)
			if key == nil {
				break
			}
			if alone && len(branches) == 0 {
				return key
			}
			branches = append(branches, key)
			from = nextBranch(key, len(prefix))
		}
		if len(branches) == 0 {
			return chosen
		}
		chosen = branches[random(int64(len(branches)))]
		if len(chosen) == len(prefix) || seeks >= randomSeeksMax {
			return chosen
		}
		prefix = chosen[:len(prefix)+1]
	}
}

// firstKey returns a copy of the first key with a prefix that isn't less than from, and whether it is the only one. It
// gives up once the search has passed too many expired keys.
func (d *keyDescent) firstKey(from, prefix []byte) (key []byte, alone bool) {
	for k, row := range d.Tx.Keys(d.DB, store.KeyBounds{From: from, Prefix: prefix, Loose: true, Expired: true}) {
		switch {
		case !d.withExpired && d.Tx.Expired(&row):
			if d.expiredSeen++; d.expiredSeen > randomExpiredMax {
				return key, false
			}
		case key != nil:
			return key, false
		default:
			key = append([]byte{}, k...) // Not nil, even for the empty key.
		}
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
