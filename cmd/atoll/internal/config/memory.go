package config

import (
	"fmt"
	"sort"

	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/base/units"
)

const (
	MemoryKey = "memory"
	mebibyte  = 1 << 20

	// Bounds of the process overhead, which is the memory that no setting controls: the Go runtime, the metadata view,
	// goroutines and Pebble's metadata. A smaller memory budget gets a smaller overhead.
	overheadMax = 256 * mebibyte
	overheadMin = 64 * mebibyte
)

// memoryShare is the part of the memory budget that a setting, such as block-cache, gets by default.
type memoryShare struct {
	key     string
	times   int64 // The process uses this multiple of the key's value.
	percent int64 // Percentage of the budget that is left after the overhead.
}

// memoryShares returns the default split of the memory budget. It favours the caches, which are always full, over
// client buffers, which are seldom full.
func memoryShares() []memoryShare {
	return []memoryShare{
		{"block-cache", 1, 25},
		{"row-cache", 1, 35},
		{"write-buffer", datanode.WriteBuffers, 15},
		{"client-memory", 1, 25},
	}
}

// SoftLimit returns the garbage collector's limit for a memory budget. It leaves headroom because a soft limit is
// briefly exceeded at times, and because the kernel also counts the page cache.
func SoftLimit(memory int64) int64 { return memory / 10 * 9 }

// ProcessOverhead estimates the memory that no setting controls, such as the Go runtime's, for a process with the given
// memory budget. A budget of 0 means that none is set.
func ProcessOverhead(memory int64) int64 {
	if memory == 0 {
		return overheadMax
	}
	return min(max(memory/5, overheadMin), overheadMax)
}

// CommandMemory returns the memory that running Redis commands may use together, or 0 if there is no memory budget.
// This is the budget minus the caches and the process overhead. It overlaps the memory for client buffers, since those
// buffers are seldom full.
func CommandMemory(c *Config) int64 {
	memory := c.Int(MemoryKey)
	if memory == 0 {
		return 0
	}
	return max(memory-CacheMemory(c)-ProcessOverhead(memory), c.Int("client-memory"))
}

// EvictionMemory returns the memory for the access records of namespaces with an eviction policy: a twentieth of the
// memory budget, or 0 if there is none. Like CommandMemory, it overlaps the memory for client buffers, so that a node
// without such namespaces keeps its caches at full size.
func EvictionMemory(c *Config) int64 { return c.Int(MemoryKey) / 20 }

// deriveMemorySettings derives the cache and buffer sizes that the user hasn't set from the memory budget. Without a budget,
// these sizes keep their defaults.
func (c *Config) deriveMemorySettings() error {
	memory := c.Int(MemoryKey)
	if memory == 0 {
		return nil
	}
	shares, ok := c.divideMemoryBudget(memory)
	if !ok {
		least := sort.Search(1<<26, func(n int) bool { // 64 TiB
			_, ok := c.divideMemoryBudget(int64(n) * mebibyte)
			return ok
		})
		return fmt.Errorf("%s is not enough memory for block-cache, row-cache, write-buffer and client-memory: set at least %s, or 0 for no memory budget", units.FormatSize(memory), units.FormatSize(int64(least)*mebibyte))
	}
	if _, set := c.Source["memory-limit"]; !set {
		shares["memory-limit"] = SoftLimit(memory) / mebibyte * mebibyte
	}
	for name, size := range shares {
		c.values[name], c.Source[name] = size, MemoryKey
	}
	return nil
}

// divideMemoryBudget divides a memory budget, in whole MiB, among the cache and buffer settings that the user hasn't set. ok is
// false if a setting would get less than its minimum.
func (c *Config) divideMemoryBudget(memory int64) (shares map[string]int64, ok bool) {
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
		k, _ := FindKey(s.key)
		least, most := boundsOf(k, units.ParseSize)
		size := left / percent * s.percent / s.times / mebibyte * mebibyte
		if size < least {
			return nil, false
		}
		shares[s.key] = min(size, most)
	}
	return shares, left >= 0
}

// ConfiguredMemory returns the most memory that a data node may use according to its configuration.
func ConfiguredMemory(c *Config) int64 {
	return CacheMemory(c) + c.Int("client-memory") + datanode.CommandBytes + overheadMax
}

// CacheMemory returns the size of the caches and write buffers, which a warmed-up data node always uses.
func CacheMemory(c *Config) int64 {
	return c.Int("block-cache") + c.Int("row-cache") + datanode.WriteBuffers*c.Int("write-buffer")
}
