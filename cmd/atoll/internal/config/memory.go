package config

import (
	"fmt"
	"sort"

	"github.com/atolldb/atoll/datanode"
)

const (
	MemoryKey = "memory"
	mebibyte  = 1 << 20

	// Memory that a data node's keys don't bound: the runtime's own, the view, goroutines, Pebble's metadata. The less there is to serve from, the
	// less of it there is.
	overheadMax = 256 * mebibyte
	overheadMin = 64 * mebibyte
)

// memoryShare is a key that has a share of memory where it isn't set.
type memoryShare struct {
	key     string
	times   int64 // how often the process takes the key's size
	percent int64 // of what remains beside the process's own needs
}

// memoryShares favour the caches, whose memory is always full, over the buffers of clients, which seldom are.
func memoryShares() []memoryShare {
	return []memoryShare{
		{"block-cache", 1, 25},
		{"row-cache", 1, 35},
		{"write-buffer", datanode.WriteBuffers, 15},
		{"client-memory", 1, 25},
	}
}

// SoftLimit is what the garbage collector keeps to in a process that may have so much memory: a soft limit is exceeded for moments, and the
// kernel counts pages of files too.
func SoftLimit(memory int64) int64 { return memory / 10 * 9 }

// ProcessOverhead is what a process with so much memory needs for itself; 0: memory isn't set.
func ProcessOverhead(memory int64) int64 {
	if memory == 0 {
		return overheadMax
	}
	return min(max(memory/5, overheadMin), overheadMax)
}

// CommandMemory is what the commands under way may hold together beside clients' buffers, 0 if memory isn't set: what the caches leave, since these
// are always full. Clients' buffers seldom are, so a command may use their room.
func CommandMemory(c *Config) int64 {
	memory := c.Int(MemoryKey)
	if memory == 0 {
		return 0
	}
	return max(memory-CacheMemory(c)-ProcessOverhead(memory), c.Int("client-memory"))
}

// shareMemory gives the keys that nobody has set their shares of memory. Without memory they keep their defaults.
func (c *Config) shareMemory() error {
	memory := c.Int(MemoryKey)
	if memory == 0 {
		return nil
	}
	shares, ok := c.sharesOf(memory)
	if !ok {
		least := sort.Search(1<<26, func(n int) bool { // 64 TiB
			_, ok := c.sharesOf(int64(n) * mebibyte)
			return ok
		})
		return fmt.Errorf("%s is too little for block-cache, row-cache, write-buffer and client-memory: set at least %s, or 0", FormatSize(memory), FormatSize(int64(least)*mebibyte))
	}
	if _, set := c.Source["memory-limit"]; !set {
		shares["memory-limit"] = SoftLimit(memory) / mebibyte * mebibyte
	}
	for name, size := range shares {
		c.values[name], c.Source[name] = size, MemoryKey
	}
	return nil
}

// sharesOf divides memory among the keys that aren't set, in whole MiB, and reports whether each gets the least that it takes.
func (c *Config) sharesOf(memory int64) (shares map[string]int64, ok bool) {
	left, percent := SoftLimit(memory)-ProcessOverhead(memory), int64(0)
	for _, s := range memoryShares() {
		if _, set := c.Source[s.key]; set {
			left -= c.Int(s.key) * s.times
		} else {
			percent += s.percent
		}
	}
	shares = map[string]int64{}
	for _, s := range memoryShares() {
		if _, set := c.Source[s.key]; set {
			continue
		}
		least, most := sizeBounds(s.key)
		size := left / percent * s.percent / s.times / mebibyte * mebibyte
		if size < least {
			return nil, false
		}
		shares[s.key] = min(size, most)
	}
	return shares, left >= 0
}

// sizeBounds returns the bounds of a key that takes a size.
func sizeBounds(name string) (least, most int64) {
	k, _ := FindKey(name)
	least, err := ParseSize(k.Min)
	if err == nil {
		most, err = ParseSize(k.max)
	}
	if err != nil {
		panic(fmt.Sprintf("bounds of config key %s: %v", name, err))
	}
	return least, most
}

// ConfiguredMemory is what a data node may take by its keys.
func ConfiguredMemory(c *Config) int64 {
	return CacheMemory(c) + c.Int("client-memory") + datanode.CommandBytes + overheadMax
}

// CacheMemory is what a data node always takes once it has served for a while.
func CacheMemory(c *Config) int64 {
	return c.Int("block-cache") + c.Int("row-cache") + datanode.WriteBuffers*c.Int("write-buffer")
}
