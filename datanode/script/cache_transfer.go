package script

import (
	"iter"

	"github.com/atolldb/atoll/datanode/internal/peer/scriptcopy"
)

// The methods with which a cache is merged into the same namespace's cache on another node.

// nextTimestamp advances the cache's hybrid logical clock. The caller holds c.mu.
func (c *Cache) nextTimestamp() int64 {
	c.timestamp++
	if c.Clock != nil {
		c.timestamp = max(c.timestamp, c.Clock().UnixNano())
	}
	return c.timestamp
}

// recordChange gives the cache a new version, and returns its timestamp. The caller holds c.mu.
func (c *Cache) recordChange() int64 {
	c.state.Changed = c.nextTimestamp()
	if c.state.Created == 0 {
		c.state.Created = c.state.Changed
	}
	return c.state.Changed
}

// recordLoad records that a cached script was loaded at the given timestamp, which may be loadedNow. The caller holds c.mu.
func (c *Cache) recordLoad(s *Script, pin bool, loaded int64) {
	c.timestamp = max(c.timestamp, loaded)
	s.changed = c.recordChange()
	if loaded == loadedNow {
		loaded = s.changed
	}
	s.loaded = max(s.loaded, loaded)
	c.state.UsedBySHA = c.state.UsedBySHA || pin
}

// State describes the cache's current contents.
func (c *Cache) State() scriptcopy.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

// Export returns the cache's state, and the scripts that were added after the version known. Pinned scripts come first, and then the
// others from the least recently used on. A script that is removed during the iteration is left out, so a slow reader retains no code.
func (c *Cache) Export(known scriptcopy.Version) (scriptcopy.State, iter.Seq[scriptcopy.Script]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known.Created != c.state.Created {
		known.Changed = 0
	}
	var names []SHA
	for _, s := range c.by {
		if s.element == nil && s.changed > known.Changed {
			names = append(names, s.SHA)
		}
	}
	for element := c.used.Back(); element != nil; element = element.Prev() {
		if s := element.Value.(*Script); s.changed > known.Changed {
			names = append(names, s.SHA)
		}
	}
	return c.state, func(yield func(scriptcopy.Script) bool) {
		for _, sha := range names {
			if copied, ok := c.copyOf(sha); ok && !yield(copied) {
				return
			}
		}
	}
}

func (c *Cache) copyOf(sha SHA) (copied scriptcopy.Script, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.by[sha]
	if s == nil {
		return copied, false
	}
	return scriptcopy.Script{Source: []byte(s.code.Load().source), Loaded: s.loaded, Pinned: s.element == nil}, true
}

// Import adds a script of another node's cache, unless it was loaded before the last flush. It returns an error if there is no
// memory for the script.
func (c *Cache) Import(copied scriptcopy.Script) error {
	if copied.Loaded <= c.State().Flushed {
		return nil
	}
	_, err := c.load(copied.Source, copied.Pinned, copied.Loaded)
	return err
}

// ImportFlush removes the scripts that were loaded before another node's flush.
func (c *Cache) ImportFlush(flushed int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if flushed <= c.state.Flushed {
		return
	}
	c.timestamp = max(c.timestamp, flushed)
	c.recordChange()
	c.state.Flushed = flushed
	c.removeLoadedUntil(flushed)
	// EVAL renews a cached script without a new version. The other node has dropped its copy, and must receive it again.
	for _, s := range c.by {
		s.changed = c.state.Changed
	}
}
