package script

import (
	"container/list"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/peer/scriptcopy"
)

const (
	// cacheBytes and cacheScripts bound the size and number of the evictable scripts in one cache. The least recently
	// used are evicted first, and clients send them again.
	cacheBytes   = 16 << 20
	cacheScripts = 10_000
	// recentMax is the number of evicted scripts whose metadata a cache remembers.
	recentMax = 16
	// loadedNow takes the place of a timestamp for a script that a client of this node is sending.
	loadedNow = 0
)

var (
	// ErrUnknown is the reply to a call of a script that isn't cached.
	ErrUnknown = family.Error("NOSCRIPT No matching script. Please use EVAL.")
	errNoRoom  = family.Error("LIMIT memory: the script was not loaded, because this node's script cache is full; free the namespace's scripts with SCRIPT FLUSH, " +
		"or use EVAL, which works without the cache")
	errClosed = family.Error("ERR the namespace no longer exists")
)

// Cache holds the compiled scripts, or the compiled libraries, of one namespace on this node. The zero value is empty,
// and charges no budget.
//
// A script that Load has added stays until Flush, or until a namespace with less retained memory needs the room. All
// others are evicted when there are too many, or when the budget needs their memory.
type Cache struct {
	// All, if not nil, tracks the total bytes of all caches of the node.
	All *atomic.Int64
	// Memory is the account that is charged for compilation and for cached scripts.
	Memory *budget.Account
	// Reclaim, if not nil, is called without a lock when Memory has no room for that many more bytes. It may evict
	// scripts from any cache, and reports whether a retry is worthwhile. It replaces Memory.Reclaim.
	//
	// Deprecated: Leave it nil, and add the cache to Memory.Retainers.
	Reclaim func(bytes int, refused *budget.Error) bool
	// Clock, if not nil, orders loads and flushes against those on other nodes.
	Clock func() time.Time

	mu        sync.Mutex
	by        map[SHA]*Script
	used      list.List // of the evictable *Script, the most recently used in front
	bytes     int       // of all scripts
	evictable int       // of those in used
	index     int       // the last size passed to SetIndexBytes
	closed    bool
	state     scriptcopy.State
	timestamp int64 // the latest that the cache has issued or seen
	// recent holds the metadata of the last scripts that were evicted or didn't fit. A script is looked up several
	// times before each call runs. Without this list, every lookup would recompile it and reset its hints, such as
	// Script.Undeclared.
	recent []*Script
}

// Find returns a cached script that a client has named by its SHA, or nil.
func (c *Cache) Find(sha SHA) *Script {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.use(sha)
	if s != nil {
		c.state.UsedBySHA = true
	}
	return s
}

// findCode returns a cached script and its code, or nil for both.
func (c *Cache) findCode(sha SHA) (*Script, *Code) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.use(sha); s != nil {
		return s, s.code.Load()
	}
	return nil, nil
}

// use returns a cached script or nil, and makes it the most recently used. The caller holds c.mu.
func (c *Cache) use(sha SHA) *Script {
	s := c.by[sha]
	if s != nil && s.element != nil {
		c.used.MoveToFront(s.element)
	}
	return s
}

// Has reports whether a script is cached. It doesn't count as a call.
func (c *Cache) Has(sha SHA) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.by[sha] != nil
}

// GetOrCompile returns the script for a source text. It compiles an unknown script, and caches it if the budget allows.
func (c *Cache) GetOrCompile(source []byte) (*Script, error) {
	if s := c.findCachedOrRecent(Sum(source)); s != nil {
		return s, nil
	}
	return c.insertCompiled(compileScript(source, c.Memory))
}

// GetOrCompileLibrary is like GetOrCompile for the library whose code has the SHA-1 sum. It only calls code if the library must be
// compiled.
func (c *Cache) GetOrCompileLibrary(sum SHA, code func() []byte) (*Script, error) {
	if s := c.findCachedOrRecent(sum); s != nil {
		return s, nil
	}
	return c.insertCompiled(compileLibrary(code(), c.Memory))
}

func (c *Cache) insertCompiled(s *Script, code *Code, err error) (*Script, error) {
	if err != nil {
		return nil, err
	}
	s, _ = c.insert(s, code, false, loadedNow) // If it doesn't fit, Code compiles it again for each call.
	return s, nil
}

// findCachedOrRecent returns a cached or recent script whose source the caller has, or nil.
func (c *Cache) findCachedOrRecent(sha SHA) *Script {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.use(sha); s != nil {
		s.loaded = c.nextTimestamp()
		return s
	}
	if i := slices.IndexFunc(c.recent, func(s *Script) bool { return s.SHA == sha }); i >= 0 {
		return c.recent[i]
	}
	return nil
}

// Load compiles a script and caches it until Flush, or until the namespace must yield memory to a smaller one. It returns an
// error if the script is invalid or there is no memory for it.
func (c *Cache) Load(source []byte) (*Script, error) {
	return c.load(source, true, loadedNow)
}

func (c *Cache) load(source []byte, pin bool, loaded int64) (*Script, error) {
	s, code := c.findCode(Sum(source))
	if code == nil {
		var err error
		if s, code, err = compileScript(source, c.Memory); err != nil {
			return nil, err
		}
	}
	if s, err := c.insert(s, code, pin, loaded); err == nil {
		return s, nil
	}
	return nil, errNoRoom
}

// Code returns the compiled code of a script that came from this cache. If the script has been evicted, Code calls
// source and compiles the text again. If source is nil then, Code returns ErrUnknown.
func (c *Cache) Code(s *Script, source func() []byte) (*Code, error) {
	if code := s.code.Load(); code != nil {
		return code, nil
	}
	if _, code := c.findCode(s.SHA); code != nil {
		return code, nil
	}
	if source == nil {
		return nil, ErrUnknown
	}
	compile := compileScript
	if s.library {
		compile = compileLibrary
	}
	_, code, err := compile(source(), c.Memory)
	if err != nil {
		return nil, err
	}
	_, _ = c.insert(s, code, false, loadedNow) // it can run without being cached
	return code, nil
}

// insert caches a script and returns it, or returns the copy that another client has cached meanwhile.
func (c *Cache) insert(s *Script, code *Code, pin bool, loaded int64) (*Script, error) {
	class := budget.Cached
	if pin {
		class = budget.Pinned
	}
	for {
		cached, err := c.tryInsert(s, code, pin, loaded)
		if !c.reclaimForRetry(code.bytes, class, err) {
			return cached, err
		}
	}
}

// reclaimForRetry reports whether err is a refusal by the budget, and Reclaim has freed memory for a retry.
func (c *Cache) reclaimForRetry(bytes int, class budget.Class, err error) bool {
	if c.Reclaim == nil {
		return c.Memory.Reclaim(bytes, class, err)
	}
	refused, ok := errors.AsType[*budget.Error](err)
	return ok && c.Reclaim(bytes, refused)
}

// tryInsert tries once to cache a script, without reclaiming memory. If pin is set, the script is not in the LRU list.
func (c *Cache) tryInsert(s *Script, code *Code, pin bool, loaded int64) (*Script, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if loaded != loadedNow && loaded <= c.state.Flushed {
		return s, nil
	}
	if cached := c.by[s.SHA]; cached != nil {
		c.recordLoad(cached, pin, loaded)
		if pin && cached.element != nil {
			c.removeFromLRU(cached)
		}
		return cached, nil
	}
	if err := c.chargeRetained(code.bytes); err != nil {
		c.rememberUncached(s)
		return s, err
	}
	if c.by == nil {
		c.by = make(map[SHA]*Script)
	}
	c.by[s.SHA] = s
	c.recordLoad(s, pin, loaded)
	s.code.Store(code)
	c.addBytes(code.bytes)
	if !pin {
		s.element = c.used.PushFront(s)
		c.evictable += code.bytes
	}
	for c.used.Len() > 1 && (c.evictable > cacheBytes || c.used.Len() > cacheScripts) {
		c.evict()
	}
	return s, nil
}

func (c *Cache) chargeRetained(bytes int) error {
	if c.closed {
		return errClosed
	}
	return c.Memory.ChargeRetained(bytes)
}

func (c *Cache) addBytes(bytes int) {
	if c.bytes += bytes; c.All != nil {
		c.All.Add(int64(bytes))
	}
}

// rememberUncached makes a script the newest of the recent ones.
func (c *Cache) rememberUncached(s *Script) {
	c.recent = slices.DeleteFunc(c.recent, func(old *Script) bool { return old.SHA == s.SHA })
	if len(c.recent) == recentMax {
		c.recent = slices.Delete(c.recent, 0, 1)
	}
	c.recent = append(c.recent, s)
}

// removeFromLRU takes a script off the list of evictable ones.
func (c *Cache) removeFromLRU(s *Script) {
	c.used.Remove(s.element)
	s.element = nil
	c.evictable -= s.code.Load().bytes
}

func (c *Cache) remove(s *Script) {
	if s.element != nil {
		c.removeFromLRU(s)
	}
	delete(c.by, s.SHA)
	bytes := s.code.Swap(nil).bytes
	c.addBytes(-bytes)
	c.Memory.ReleaseRetained(bytes)
}

// evict removes the least recently used script.
func (c *Cache) evict() {
	s := c.used.Back().Value.(*Script)
	c.remove(s)
	c.rememberUncached(s)
}

// EvictHalf evicts the least recently used scripts until the evictable bytes are halved.
func (c *Cache) EvictHalf() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for most := c.evictable / 2; c.evictable > most; {
		c.evict()
	}
}

// Evictable implements budget.Retainer.
func (c *Cache) Evictable(class budget.Class) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if class == budget.Cached {
		return c.evictable
	}
	return c.bytes - c.evictable
}

// loadedEvictionPart is the part of the loaded scripts' bytes that one call of Evict frees.
const loadedEvictionPart = 16

// Evict implements budget.Retainer. Loaded scripts are evicted in no particular order.
func (c *Cache) Evict(class budget.Class) {
	if class == budget.Cached {
		c.EvictHalf()
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	target := c.bytes - (c.bytes-c.evictable)/loadedEvictionPart
	for _, s := range c.by {
		if c.bytes < target {
			return
		}
		if s.element == nil {
			c.remove(s)
		}
	}
}

// SetIndexBytes sets how many bytes are charged to c.Memory for the index of the namespace's functions. It replaces the
// previous charge.
func (c *Cache) SetIndexBytes(bytes int) error {
	for {
		more, err := c.trySetIndexBytes(bytes)
		if !c.reclaimForRetry(more, budget.Pinned, err) {
			return err
		}
	}
}

func (c *Cache) trySetIndexBytes(bytes int) (more int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if more = bytes - c.index; more <= 0 {
		c.Memory.ReleaseRetained(-more)
	} else if err := c.chargeRetained(more); err != nil {
		return more, err
	}
	c.index = bytes
	return more, nil
}

// Flush forgets all scripts, and keeps Import from adding any that were loaded earlier.
func (c *Cache) Flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.Flushed = c.recordChange()
	c.removeLoadedUntil(c.timestamp)
}

// Clear forgets all scripts. Unlike Flush, it has no effect on those of other nodes.
func (c *Cache) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLoadedUntil(c.timestamp)
}

func (c *Cache) removeLoadedUntil(timestamp int64) {
	for _, s := range c.by {
		if s.loaded <= timestamp {
			c.remove(s)
		}
	}
	c.recent = nil
	if len(c.by) == 0 {
		c.by = nil
		c.state.UsedBySHA = false
	}
}

// Close empties the cache and releases its memory charge. A closed cache accepts no scripts, so commands that are still
// running can't leak a charge.
func (c *Cache) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.Clear()
	_, _ = c.trySetIndexBytes(0) // shrinking never fails
}

// Size returns how many scripts there are, and the bytes that they take.
func (c *Cache) Size() (scripts, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.by), c.bytes
}

// Retained returns how many of the bytes that the cache retains can be evicted, and how many can't.
//
// Deprecated: Use Evictable.
func (c *Cache) Retained() (evictable, fixed int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.evictable, c.bytes - c.evictable + c.index
}
