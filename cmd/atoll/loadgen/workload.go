package loadgen

import (
	"crypto/sha1" //nolint:gosec // Redis names scripts so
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
}

// Fixed sizes that some workloads use.
const (
	hotKeys          = 50_000
	collections      = 1_000
	members          = 1_000
	msetKeys         = 10
	mgetKeys         = 16
	zipfWritePercent = 5
)

// workloads returns the table of all workloads.
func workloads() []Workload { return append(commandWorkloads(), diskWorkloads()...) }

// diskWorkloads returns the workloads that are meant for more keys than the server's memory holds.
func diskWorkloads() []Workload {
	return []Workload{
		{Name: "mget", make: func(w *Workload, b []byte, r *random) []byte {
			b = appendHead(b, 1+mgetKeys, "MGET")
			for range mgetKeys {
				b = appendKey(b, "key:", r.intN(w.Keys))
			}
			return b
		}},
		{Name: "zipf", make: func(w *Workload, b []byte, r *random) []byte {
			if w.zipf == nil {
				w.zipf = newZipf(w.Keys)
			}
			if r.intN(100) < zipfWritePercent {
				return appendBulk(appendKey(appendHead(b, 3, "SET"), "key:", w.zipf.randomKey(r)), w.nextValue())
			}
			return appendKey(appendHead(b, 2, "GET"), "key:", w.zipf.randomKey(r))
		}},
		// The new keys sort between those of the fill workload, so that a server can't tell from their range that they are new.
		{Name: "set-new", make: func(w *Workload, b []byte, r *random) []byte {
			var name [64]byte
			key := strconv.AppendInt(append(appendDigits(append(name[:0], "key:"...), r.intN(w.Keys)), ':'), int64(r.intN(1<<31-1)), 36)
			return appendBulk(appendBulk(appendHead(b, 3, "SET"), key), w.nextValue())
		}},
	}
}

// commandWorkloads returns the workloads that measure one command or script each.
func commandWorkloads() []Workload {
	return []Workload{
		{Name: "set", make: func(w *Workload, b []byte, r *random) []byte {
			return appendBulk(appendKey(appendHead(b, 3, "SET"), "key:", r.intN(w.Keys)), w.nextValue())
		}},
		{Name: "get", make: func(w *Workload, b []byte, r *random) []byte {
			return appendKey(appendHead(b, 2, "GET"), "key:", r.intN(w.Keys))
		}},
		{Name: "get-hot", make: func(w *Workload, b []byte, r *random) []byte {
			return appendKey(appendHead(b, 2, "GET"), "key:", r.intN(min(w.Keys, hotKeys)))
		}},
		{Name: "incr", make: func(w *Workload, b []byte, r *random) []byte {
			return appendKey(appendHead(b, 2, "INCR"), "counter:", r.intN(w.Keys))
		}},
		{Name: "hset", make: func(w *Workload, b []byte, r *random) []byte {
			b = appendKey(appendHead(b, 4, "HSET"), "hash:", r.intN(collections))
			return appendBulk(appendKey(b, "field:", r.intN(members)), w.nextValue())
		}},
		{Name: "hset-one", make: func(w *Workload, b []byte, r *random) []byte {
			b = appendKey(appendHead(b, 4, "HSET"), "onehash:", 0)
			return appendBulk(appendKey(b, "field:", r.intN(w.Keys)), w.nextValue())
		}},
		{Name: "zadd", make: func(w *Workload, b []byte, r *random) []byte {
			b = appendKey(appendHead(b, 4, "ZADD"), "zset:", r.intN(collections))
			return appendKey(appendScore(b, r.intN(1_000_000)), "member:", r.intN(members))
		}},
		{Name: "zadd-one", make: scoreOne},
		// As in redis-benchmark, the list workloads share one list: the pushes fill it for the later reads and pops.
		{Name: "lpush", make: func(w *Workload, b []byte, _ *random) []byte {
			return appendBulk(appendBulk(appendHead(b, 3, "LPUSH"), "onelist"), w.nextValue())
		}},
		{Name: "rpush", make: func(w *Workload, b []byte, _ *random) []byte {
			return appendBulk(appendBulk(appendHead(b, 3, "RPUSH"), "onelist"), w.nextValue())
		}},
		{Name: "lrange-100", make: func(_ *Workload, b []byte, _ *random) []byte {
			return appendBulk(appendBulk(appendBulk(appendHead(b, 4, "LRANGE"), "onelist"), "0"), "99")
		}},
		{Name: "lrange-600", make: func(_ *Workload, b []byte, _ *random) []byte {
			return appendBulk(appendBulk(appendBulk(appendHead(b, 4, "LRANGE"), "onelist"), "0"), "599")
		}},
		{Name: "lpop", make: func(_ *Workload, b []byte, _ *random) []byte { return appendBulk(appendHead(b, 2, "LPOP"), "onelist") }},
		{Name: "rpop", make: func(_ *Workload, b []byte, _ *random) []byte { return appendBulk(appendHead(b, 2, "RPOP"), "onelist") }},
		{Name: "sadd", make: addOne},
		// Alternate SPOP with SADD, or the set would soon be empty.
		{Name: "spop", make: func(w *Workload, b []byte, r *random) []byte {
			if w.next++; w.next%2 == 0 {
				return addOne(w, b, r)
			}
			return appendBulk(appendHead(b, 2, "SPOP"), "oneset")
		}},
		{Name: "zpopmin", make: func(w *Workload, b []byte, r *random) []byte {
			if w.next++; w.next%2 == 0 {
				return scoreOne(w, b, r)
			}
			return appendKey(appendHead(b, 2, "ZPOPMIN"), "onezset:", 0)
		}},
		// Appends to a single stream, which is never trimmed.
		{Name: "xadd", make: func(w *Workload, b []byte, _ *random) []byte {
			return appendBulk(appendBulk(appendBulk(appendBulk(appendHead(b, 5, "XADD"), "onestream"), "*"), "field"), w.nextValue())
		}},
		// Nearly every item is new, so it has to be written. With one key, a single Bloom filter gets all items.
		{Name: "bf-add", make: func(w *Workload, b []byte, r *random) []byte {
			return appendKey(appendKey(appendHead(b, 3, "BF.ADD"), "bloom:", r.intN(w.Keys)), "item:", r.intN(1<<31-1))
		}},
		{Name: "mset", make: func(w *Workload, b []byte, r *random) []byte {
			b = appendHead(b, 1+2*msetKeys, "MSET")
			for range msetKeys {
				b = appendBulk(appendKey(b, "key:", r.intN(w.Keys)), w.nextValue())
			}
			return b
		}},
		{Name: "script-incr", make: func(w *Workload, b []byte, r *random) []byte {
			return appendKey(w.appendScriptCall(b, scriptIncr), "counter:", r.intN(w.Keys))
		}},
		{Name: "script-20", make: func(w *Workload, b []byte, r *random) []byte {
			return appendKey(w.appendScriptCall(b, script20), "hash:", r.intN(collections))
		}},
		{Name: "ping", make: func(_ *Workload, b []byte, _ *random) []byte { return appendHead(b, 1, "PING") }},
		// Sets every key in order, so that the read workloads find their keys.
		{Name: "fill", make: func(w *Workload, b []byte, _ *random) []byte {
			b = appendBulk(appendKey(appendHead(b, 3, "SET"), "key:", w.next%w.Keys), w.nextValue())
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

// scriptSent is the number of initial calls that use EVAL. By then the server has cached the script, and all
// connections can use EVALSHA.
const scriptSent = 1000

// appendScriptCall appends an EVAL or EVALSHA command, up to but not including its single key.
func (w *Workload) appendScriptCall(b []byte, text string) []byte {
	if w.next++; w.next <= scriptSent {
		return appendBulk(appendBulk(appendHead(b, 4, "EVAL"), text), "1")
	}
	if w.sha == "" {
		w.sha = fmt.Sprintf("%x", sha1.Sum([]byte(text))) //nolint:gosec // Redis names scripts so
	}
	return appendBulk(appendBulk(appendHead(b, 4, "EVALSHA"), w.sha), "1")
}

// addOne appends a SADD command for the single set that the set workloads share.
func addOne(w *Workload, b []byte, r *random) []byte {
	return appendKey(appendBulk(appendHead(b, 3, "SADD"), "oneset"), "member:", r.intN(w.Keys))
}

// scoreOne appends a ZADD command for the single sorted set that the workloads share.
func scoreOne(w *Workload, b []byte, r *random) []byte {
	b = appendKey(appendHead(b, 4, "ZADD"), "onezset:", 0)
	return appendKey(appendScore(b, r.intN(1_000_000)), "member:", r.intN(w.Keys))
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
	switch {
	case i < 0:
		return Workload{}, fmt.Errorf("workload %q is not one of %v", name, Names())
	case keys < 1 || keys > 1e12:
		return Workload{}, fmt.Errorf("keys: %d is not between 1 and 10^12", keys)
	case size < 0 || size > 1<<20:
		return Workload{}, fmt.Errorf("value size: %d is not between 0 and 1048576 bytes", size)
	}
	w := table[i]
	w.Keys, w.Size = keys, size
	w.value = make([]byte, size)
	w.letters = 1
	w.fillRandomValue()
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

func (w *Workload) nextValue() []byte {
	if w.Distinct {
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
	b = append(b, '$')
	b = strconv.AppendInt(b, int64(len(v)), 10)
	b = append(b, "\r\n"...)
	b = append(b, v...)
	return append(b, "\r\n"...)
}

// keyDigits is how many digits a number in a key has, as in redis-benchmark's keys.
const keyDigits = 12

func appendKey(b []byte, prefix string, n int) []byte {
	b = append(b, '$')
	b = strconv.AppendInt(b, int64(len(prefix)+keyDigits), 10)
	b = append(b, "\r\n"...)
	return append(appendDigits(append(b, prefix...), n), "\r\n"...)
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
