package datatype

import (
	"bytes"
	"iter"
	"slices"

	"github.com/atolldb/atoll/datanode/store"
)

// These bound the work of RandomKey.
const (
	randomSeeksMax   = 1024 // Seeks in one descent.
	randomExpiredMax = 4096 // Expired keys that the first descent passes.
	randomTriesMax   = 32   // Further descents, which may end at an expired key.
	// A seek goes on to read this many keys, unless their rows have more bytes.
	randomSampleKeys  = 16
	randomSampleBytes = 4 << 10
)

// RandomKey returns a random key of the database. It treats the keys as a trie and descends it, picking uniformly among
// the next bytes at each branch, and finally among the few keys that are left. So the choice isn't uniform: a key that shares
// its prefix with few others is more likely. Every key can be returned, unless the way to it has about a hundred branchings. random(n)
// must return a number in [0, n).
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
//
// The simple way would be to list the branches at each byte of the key. But that takes a seek for each branch and for each byte that
// all keys share, and a seek costs as much as reading a dozen keys. So the descent skips the shared bytes, guesses a branch until it
// hits one, and ends as soon as a single seek has read all remaining keys.
type keyDescent struct {
	Space
	withExpired bool
	expiredSeen int
	seeks       int

	// The sample: the first keys of the current subtree, in order.
	keys     []byte
	ends     [randomSampleKeys + 1]int // Key i is keys[ends[i]:ends[i+1]].
	count    int
	complete bool // The subtree has no other key.
}

// descend returns a random key, or nil if it finds none.
func (d *keyDescent) descend(random func(int64) int64) []byte {
	d.readBranch(nil, nil)
	if d.count == 0 {
		return nil
	}
	for depth := 0; !d.complete && !d.isExhausted(); {
		first := bytes.Clone(d.key(0))
		shared, highest := d.findBranching(first, depth)
		if !d.enterRandomBranch(first, shared, highest, random) {
			return first
		}
		depth = shared + 1
	}
	return append([]byte{}, d.key(int(random(int64(d.count))))...) // Not nil, even for the empty key.
}

func (d *keyDescent) key(i int) []byte { return d.keys[d.ends[i]:d.ends[i+1]] }

func (d *keyDescent) isExhausted() bool {
	return d.seeks >= randomSeeksMax || d.expiredSeen > randomExpiredMax
}

// findBranching returns the length of the longest prefix that the keys of the current subtree share, and an upper bound for their next
// byte. The subtree consists of the keys that begin with first[:depth]. The sample gives a guess for both, which a seek confirms or
// corrects. Most keys use few byte values, so the highest byte anywhere in the sample is usually a bound.
func (d *keyDescent) findBranching(first []byte, depth int) (shared int, highest byte) {
	for i := range d.count {
		for _, b := range d.key(i)[depth:] {
			highest = max(highest, b)
		}
	}
	shared = commonLength(first, d.key(d.count-1))
	for {
		from := prefixEnd(append(first[:shared:shared], highest))
		if from == nil {
			return shared, highest
		}
		beyond := d.firstKey(from, first[:depth])
		if beyond == nil {
			return shared, highest
		}
		if n := commonLength(first, beyond); n < shared {
			shared = n
			highest = max(highest, beyond[n])
		} else {
			highest = 0xff
		}
	}
}

// enterRandomBranch picks uniformly among the branches of the keys that begin with first[:depth], and reads the branch's sample. No
// branch has a byte above highest. It returns false if the search ends with first, which is the lowest of these keys.
func (d *keyDescent) enterRandomBranch(first []byte, depth int, highest byte, random func(int64) int64) bool {
	const endOfKey = -1
	lowest := endOfKey
	if depth < len(first) {
		lowest = int(first[depth])
	}
	branch := append(first[:depth:depth], 0)
	candidates := make([]int, 0, 0x101)
	for b := lowest; b <= int(highest); b++ {
		candidates = append(candidates, b)
	}
	for len(candidates) > 0 && !d.isExhausted() {
		i := int(random(int64(len(candidates))))
		if candidates[i] == endOfKey {
			return false
		}
		branch[depth] = byte(candidates[i])
		next := d.readBranch(branch, branch[:depth])
		if d.count > 0 {
			return true
		}
		end, _ := slices.BinarySearch(candidates, next)
		candidates = slices.Delete(candidates, i, end)
	}
	return false
}

// readBranch reads the sample of the keys that begin with branch. If there is none, next is the last byte of the following branch with
// the prefix parent, or 256.
func (d *keyDescent) readBranch(branch, parent []byte) (next int) {
	d.keys = d.keys[:0]
	d.count = 0
	d.complete = true
	readBytes := 0
	for key, rowBytes := range d.keysFrom(branch, parent) {
		if !bytes.HasPrefix(key, branch) {
			return int(key[len(parent)])
		}
		if d.count == randomSampleKeys || d.count > 1 && readBytes > randomSampleBytes {
			d.complete = false
			break
		}
		readBytes += rowBytes
		d.keys = append(d.keys, key...)
		d.count++
		d.ends[d.count] = len(d.keys)
	}
	return 0x100
}

// firstKey returns a copy of the first key with a prefix that isn't less than from, or nil.
func (d *keyDescent) firstKey(from, prefix []byte) []byte {
	for key := range d.keysFrom(from, prefix) {
		return bytes.Clone(key)
	}
	return nil
}

// keysFrom yields the keys with a prefix that aren't less than from, with the sizes of their rows. It gives up once the search is exhausted.
func (d *keyDescent) keysFrom(from, prefix []byte) iter.Seq2[[]byte, int] {
	return func(yield func(key []byte, rowBytes int) bool) {
		if d.isExhausted() {
			return
		}
		d.seeks++
		for key, row := range d.Tx.Keys(d.DB, store.KeyBounds{From: from, Prefix: prefix, Loose: true, Expired: true}) {
			if !d.withExpired && d.Tx.Expired(&row) {
				d.expiredSeen++
				if d.expiredSeen > randomExpiredMax {
					return
				}
			} else if !yield(key, len(key)+len(row.Data)) {
				return
			}
		}
	}
}

// commonLength returns the length of the longest prefix of both a and b.
func commonLength(a, b []byte) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// prefixEnd returns the lowest key above all that begin with prefix, or nil if there is none.
func prefixEnd(prefix []byte) []byte {
	for n := len(prefix); n > 0; n-- {
		if prefix[n-1] < 0xff {
			return append(prefix[:n-1:n-1], prefix[n-1]+1)
		}
	}
	return nil
}
