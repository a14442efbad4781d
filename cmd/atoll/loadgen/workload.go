package loadgen

import (
	"crypto/sha1" //nolint:gosec // Redis names scripts so
	"crypto/subtle"
	"fmt"
	"slices"
	"strconv"
)

// Workload generates the commands of a load. The zero value is not usable; call Named.
type Workload struct {
	Name string
	Keys int // Number of keys, which are chosen uniformly.
	Size int // bytes of a value
	// Distinct makes every value a different random string. Otherwise all values are equal, as in redis-benchmark, and
	// compress to almost nothing.
	Distinct bool

	make    func(w *Workload, b []byte, r *random) []byte
	next    int // Counts commands; it is the next key of the fill workload.
	value   []byte
	letters random // Generates the distinct values.
	zipf    *zipf
	sha     string // SHA-1 of the workload's script.
	noise   []byte // Random bytes from which large distinct values are made.

	delivery     *delivery // How jobs or messages reach their consumers; nil if the workload has none.
	transactions bool      // Error replies may be nested in the reply to EXEC.
	skewed       bool      // Each operation chooses its namespace by popularity.
	script       string    // A script that is loaded before the run.
	sequence     *sequence // The template that takes the place of make; nil if there is none.

	// A run has a copy of the workload for each namespace.
	prefix       string // Begins every key.
	queue        string // The key of the queue, or the start of the channels' names.
	consumers    int
	streamLength int    // Where a stream is trimmed: beyond the largest backlog.
	batch        batch  // What the operations of the current pipeline need besides one reply each.
	expanded     []byte // The buffer for an argument of a template.
}

// Fixed sizes that some workloads use.
const (
	hotKeys          = 50_000
	collections      = 1_000
	members          = 1_000
	msetKeys         = 10
	mgetKeys         = 16
	zipfWritePercent = 5
	recordFields     = 10
	recordsInARow    = 20
	bitcountOneIn    = 100
)

// workloads returns the table of all workloads.
func workloads() []Workload {
	return slices.Concat(commandWorkloads(), diskWorkloads(), applicationWorkloads(), sequenceWorkloads(), jobLibraryWorkloads())
}

// diskWorkloads returns the workloads that are meant for more keys than the server's memory holds.
func diskWorkloads() []Workload {
	return []Workload{
		{Name: "mget", make: func(w *Workload, b []byte, r *random) []byte {
			b = appendHead(b, 1+mgetKeys, "MGET")
			for range mgetKeys {
				b = w.appendKey(b, "key:", r.intN(w.Keys))
			}
			return b
		}},
		{Name: "zipf", make: func(w *Workload, b []byte, r *random) []byte {
			if w.zipf == nil {
				w.zipf = newZipf(w.Keys)
			}
			if r.intN(100) < zipfWritePercent {
				return appendBulk(w.appendKey(appendHead(b, 3, "SET"), "key:", w.zipf.randomKey(r)), w.nextValue())
			}
			return w.appendKey(appendHead(b, 2, "GET"), "key:", w.zipf.randomKey(r))
		}},
		// The new keys sort between those of the fill workload, so that a server can't tell from their range that they are new.
		{Name: "set-new", make: func(w *Workload, b []byte, r *random) []byte {
			var name [64]byte
			key := strconv.AppendInt(append(appendDigits(append(append(name[:0], w.prefix...), "key:"...), r.intN(w.Keys)), ':'), int64(r.intN(1<<31-1)), 36)
			return appendBulk(appendBulk(appendHead(b, 3, "SET"), key), w.nextValue())
		}},
	}
}

// commandWorkloads returns the workloads that measure one command or script each.
func commandWorkloads() []Workload {
	return []Workload{
		{Name: "set", make: set},
		{Name: "get", make: get},
		{Name: "get-hot", make: func(w *Workload, b []byte, r *random) []byte {
			return w.appendKey(appendHead(b, 2, "GET"), "key:", r.intN(min(w.Keys, hotKeys)))
		}},
		{Name: "incr", make: func(w *Workload, b []byte, r *random) []byte {
			return w.appendKey(appendHead(b, 2, "INCR"), "counter:", r.intN(w.Keys))
		}},
		{Name: "hset", make: func(w *Workload, b []byte, r *random) []byte {
			b = w.appendKey(appendHead(b, 4, "HSET"), "hash:", r.intN(collections))
			return appendBulk(appendNumbered(b, "field:", r.intN(members)), w.nextValue())
		}},
		{Name: "hset-one", make: func(w *Workload, b []byte, r *random) []byte {
			b = w.appendKey(appendHead(b, 4, "HSET"), "onehash:", 0)
			return appendBulk(appendNumbered(b, "field:", r.intN(w.Keys)), w.nextValue())
		}},
		{Name: "hash-records", make: hashRecords},
		{Name: "zadd", make: func(w *Workload, b []byte, r *random) []byte {
			b = w.appendKey(appendHead(b, 4, "ZADD"), "zset:", r.intN(collections))
			return appendNumbered(appendScore(b, r.intN(1_000_000)), "member:", r.intN(members))
		}},
		{Name: "zadd-one", make: scoreOne},
		// As in redis-benchmark, the list workloads share one list: the pushes fill it for the later reads and pops.
		{Name: "lpush", make: func(w *Workload, b []byte, _ *random) []byte {
			return appendBulk(w.appendName(appendHead(b, 3, "LPUSH"), "onelist"), w.nextValue())
		}},
		{Name: "rpush", make: func(w *Workload, b []byte, _ *random) []byte {
			return appendBulk(w.appendName(appendHead(b, 3, "RPUSH"), "onelist"), w.nextValue())
		}},
		{Name: "lrange-100", make: func(w *Workload, b []byte, _ *random) []byte {
			return appendBulk(appendBulk(w.appendName(appendHead(b, 4, "LRANGE"), "onelist"), "0"), "99")
		}},
		{Name: "lrange-600", make: func(w *Workload, b []byte, _ *random) []byte {
			return appendBulk(appendBulk(w.appendName(appendHead(b, 4, "LRANGE"), "onelist"), "0"), "599")
		}},
		{Name: "lpop", make: func(w *Workload, b []byte, _ *random) []byte {
			return w.appendName(appendHead(b, 2, "LPOP"), "onelist")
		}},
		{Name: "rpop", make: func(w *Workload, b []byte, _ *random) []byte {
			return w.appendName(appendHead(b, 2, "RPOP"), "onelist")
		}},
		{Name: "sadd", make: addOne},
		// Alternate SPOP with SADD, or the set would soon be empty.
		{Name: "spop", make: func(w *Workload, b []byte, r *random) []byte {
			if w.next++; w.next%2 == 0 {
				return addOne(w, b, r)
			}
			return w.appendName(appendHead(b, 2, "SPOP"), "oneset")
		}},
		{Name: "zpopmin", make: func(w *Workload, b []byte, r *random) []byte {
			if w.next++; w.next%2 == 0 {
				return scoreOne(w, b, r)
			}
			return w.appendKey(appendHead(b, 2, "ZPOPMIN"), "onezset:", 0)
		}},
		// Appends to a single stream, which is never trimmed.
		{Name: "xadd", make: func(w *Workload, b []byte, _ *random) []byte {
			return appendBulk(appendBulk(appendBulk(w.appendName(appendHead(b, 5, "XADD"), "onestream"), "*"), "field"), w.nextValue())
		}},
		// Nearly every item is new, so it has to be written. With one key, a single Bloom filter gets all items.
		{Name: "bf-add", make: func(w *Workload, b []byte, r *random) []byte {
			return appendNumbered(w.appendKey(appendHead(b, 3, "BF.ADD"), "bloom:", r.intN(w.Keys)), "item:", r.intN(1<<31-1))
		}},
		{Name: "setbit", make: setBit},
		{Name: "mset", make: func(w *Workload, b []byte, r *random) []byte {
			b = appendHead(b, 1+2*msetKeys, "MSET")
			for range msetKeys {
				b = appendBulk(w.appendKey(b, "key:", r.intN(w.Keys)), w.nextValue())
			}
			return b
		}},
		{Name: "script-incr", script: scriptIncr, sha: scriptName(scriptIncr), make: func(w *Workload, b []byte, r *random) []byte {
			return w.appendKey(w.appendScriptCall(b, 0), "counter:", r.intN(w.Keys))
		}},
		{Name: "script-20", script: script20, sha: scriptName(script20), make: func(w *Workload, b []byte, r *random) []byte {
			return w.appendKey(w.appendScriptCall(b, 0), "hash:", r.intN(collections))
		}},
		{Name: "ping", make: func(_ *Workload, b []byte, _ *random) []byte { return appendHead(b, 1, "PING") }},
		// Sets every key in order, so that the read workloads find their keys.
		{Name: "fill", make: func(w *Workload, b []byte, _ *random) []byte {
			b = appendBulk(w.appendKey(appendHead(b, 3, "SET"), "key:", w.next%w.Keys), w.nextValue())
			w.next++
			return b
		}},
	}
}

// The scripts of the script workloads. The first is as small as a client library's lock or counter; the second runs
// twenty commands and computes with their replies.
const (
	scriptIncr = "return redis.call('INCR', KEYS[1])"
	script20   = `local sum = 0
for i = 1, 10 do
  local field = 'field:' .. i
  redis.call('HSET', KEYS[1], field, i * 7)
  sum = sum + tonumber(redis.call('HGET', KEYS[1], field))
end
return {sum, KEYS[1]}`
)

// appendScriptCall appends an EVALSHA of the workload's script, up to but not including its single key and its arguments.
func (w *Workload) appendScriptCall(b []byte, arguments int) []byte {
	return appendBulk(appendBulk(appendHead(b, 4+arguments, "EVALSHA"), w.sha), "1")
}

func scriptName(text string) string {
	return fmt.Sprintf("%x", sha1.Sum([]byte(text))) //nolint:gosec // Redis names scripts so
}

func set(w *Workload, b []byte, r *random) []byte {
	return appendBulk(w.appendKey(appendHead(b, 3, "SET"), "key:", r.intN(w.Keys)), w.nextValue())
}

func get(w *Workload, b []byte, r *random) []byte {
	return w.appendKey(appendHead(b, 2, "GET"), "key:", r.intN(w.Keys))
}

// hashRecords appends an HSET or an HMGET of all fields of a hash. The two commands take turns, each for recordsInARow hashes.
func hashRecords(w *Workload, b []byte, r *random) []byte {
	writes := w.next/recordsInARow%2 == 0
	w.next++
	if writes {
		b = appendHead(b, 2+2*recordFields, "HSET")
	} else {
		b = appendHead(b, 2+recordFields, "HMGET")
	}
	b = w.appendKey(b, "record:", r.intN(w.Keys))
	field := []byte("field0")
	for range recordFields {
		b = appendBulk(b, field)
		field[len(field)-1]++
		if writes {
			b = appendBulk(b, w.nextValue())
		}
	}
	return b
}

// setBit appends a SETBIT for a single bitmap with a bit for each key, or sometimes a BITCOUNT. It sets and clears bits equally often,
// or a long run would soon change nothing.
func setBit(w *Workload, b []byte, r *random) []byte {
	if r.intN(bitcountOneIn) == 0 {
		return w.appendName(appendHead(b, 2, "BITCOUNT"), "onebitmap")
	}
	b = w.appendName(appendHead(b, 4, "SETBIT"), "onebitmap")
	return appendScore(appendScore(b, r.intN(w.Keys)), r.intN(2))
}

// addOne appends a SADD command for the single set that the set workloads share.
func addOne(w *Workload, b []byte, r *random) []byte {
	return appendNumbered(w.appendName(appendHead(b, 3, "SADD"), "oneset"), "member:", r.intN(w.Keys))
}

// scoreOne appends a ZADD command for the single sorted set that the workloads share.
func scoreOne(w *Workload, b []byte, r *random) []byte {
	b = w.appendKey(appendHead(b, 4, "ZADD"), "onezset:", 0)
	return appendNumbered(appendScore(b, r.intN(1_000_000)), "member:", r.intN(w.Keys))
}

// Names returns the workload names that Named accepts.
func Names() []string {
	var names []string
	for _, w := range workloads() {
		names = append(names, w.Name)
	}
	return names
}

// Named returns the workload with the given name, number of keys (1 to 10^12) and value size in bytes (at most 1 MiB).
func Named(name string, keys, size int) (Workload, error) {
	table := workloads()
	i := slices.IndexFunc(table, func(w Workload) bool { return w.Name == name })
	if i < 0 {
		return Workload{}, fmt.Errorf("workload %q is not one of %v", name, Names())
	}
	return table[i].configured(keys, size)
}

// configured returns a copy of the workload that is ready to run.
func (w Workload) configured(keys, size int) (Workload, error) {
	switch {
	case keys < 1 || keys > 1e12:
		return Workload{}, fmt.Errorf("keys: %d is not between 1 and 10^12", keys)
	case size < 0 || size > 1<<20:
		return Workload{}, fmt.Errorf("value size: %d is not between 0 and 1048576 bytes", size)
	}
	if w.sequence != nil {
		trips, err := w.sequence.parse(w.sequence.Text)
		if err != nil {
			return Workload{}, err
		}
		w.sequence.trips = trips
		if w.sequence.keysMax > 0 {
			keys = min(keys, w.sequence.keysMax)
		}
	}
	w.Keys, w.Size = keys, size
	w.value = make([]byte, size)
	w.letters = 1
	w.fillRandomValue()
	if size >= largeValueBytes {
		w.noise = newNoise(size, &w.letters)
	}
	return w, nil
}

// fillRandomValue fills the value with random letters, taking ten letters from each random number.
func (w *Workload) fillRandomValue() {
	for part := range slices.Chunk(w.value, 10) {
		bits := w.letters.intN(1 << 50)
		for i := range part {
			part[i] = "abcdefghijklmnopqrstuvwxyzABCDEF"[bits>>(5*i)&31]
		}
	}
}

// Drawing every letter of a large value would cost more than a server spends on the value. It is instead the XOR of two windows
// into random bytes, each at one of noiseOffsets offsets. Unlike plain windows, such values have no substrings in common.
const (
	largeValueBytes = 4 << 10
	noiseOffsets    = 64 << 10
)

// newNoise returns two halves of five random bits a byte, which is the entropy of fillRandomValue. Their XOR is printable.
func newNoise(size int, r *random) []byte {
	noise := make([]byte, 2*(size+noiseOffsets))
	for i := range len(noise) / 2 {
		noise[i], noise[len(noise)/2+i] = '@'|byte(r.intN(32)), byte(r.intN(32))
	}
	return noise
}

func (w *Workload) nextValue() []byte {
	switch {
	case w.Distinct && w.noise != nil:
		first, second := w.noise[w.letters.intN(noiseOffsets):], w.noise[len(w.noise)/2+w.letters.intN(noiseOffsets):]
		subtle.XORBytes(w.value, first[:w.Size], second)
	case w.Distinct:
		w.fillRandomValue()
	}
	return w.value
}

func (w *Workload) appendCommand(b []byte, r *random) []byte { return w.make(w, b, r) }

// random is xorshift64*: cheap, and the same sequence for the same seed.
type random uint64

func (r *random) intN(n int) int {
	x := *r
	x ^= x >> 12
	x ^= x << 25
	x ^= x >> 27
	*r = x
	return int((uint64(x*0x2545f4914f6cdd1d) >> 11) % uint64(n))
}

func appendHead(b []byte, args int, name string) []byte {
	b = append(b, '*')
	b = strconv.AppendInt(b, int64(args), 10)
	b = append(b, "\r\n"...)
	return appendBulk(b, name)
}

func appendBulk[T []byte | string](b []byte, v T) []byte {
	return append(append(appendLength(b, len(v)), v...), "\r\n"...)
}

// appendLength appends the line that starts a bulk string of n bytes.
func appendLength(b []byte, n int) []byte {
	return append(strconv.AppendInt(append(b, '$'), int64(n), 10), "\r\n"...)
}

// keyDigits is how many digits a number in a key has, as in redis-benchmark's keys.
const keyDigits = 12

// appendKey appends a numbered key of the workload's namespace.
func (w *Workload) appendKey(b []byte, name string, n int) []byte {
	b = append(appendLength(b, len(w.prefix)+len(name)+keyDigits), w.prefix...)
	return append(appendDigits(append(b, name...), n), "\r\n"...)
}

// appendName appends a key of the workload's namespace that has no number.
func (w *Workload) appendName(b []byte, name string) []byte { return appendBulk(b, w.prefix+name) }

// appendNumbered appends a bulk string that ends with a number.
func appendNumbered[T []byte | string](b []byte, start T, n int) []byte {
	return append(appendDigits(append(appendLength(b, len(start)+keyDigits), start...), n), "\r\n"...)
}

// appendDigits appends n with keyDigits digits.
func appendDigits(b []byte, n int) []byte {
	b = append(b, "000000000000"...)
	for i := len(b) - 1; n > 0; i, n = i-1, n/10 {
		b[i] = '0' + byte(n%10)
	}
	return b
}

func appendScore(b []byte, n int) []byte {
	var digits [20]byte
	return appendBulk(b, strconv.AppendInt(digits[:0], int64(n), 10))
}
