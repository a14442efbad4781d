package script

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/peer/scriptcopy"
)

// mergeCache copies what from has gained since known, and returns the number of scripts sent.
func mergeCache(to, from *Cache, known scriptcopy.Version) (sent int, err error) {
	state, scripts := from.Export(known)
	to.ImportFlush(state.Flushed)
	for copied := range scripts {
		if err := to.Import(copied); err != nil {
			return sent, err
		}
		sent++
	}
	return sent, nil
}

// Each step names a cache and what it does. The result must not depend on the caches' clocks.
func TestMergedCachesOrderLoadsAndFlushes(t *testing.T) {
	for steps, want := range map[string]bool{
		"a.load b.merge":                                true,
		"a.eval b.merge":                                true,
		"a.load b.clear b.merge":                        true,
		"a.load b.merge b.flush b.merge":                false,
		"a.load b.merge b.flush a.merge":                false,
		"a.load b.merge a.flush a.merge":                false,
		"a.load b.merge b.flush b.load a.merge":         true,
		"a.load a.flush b.merge b.eval b.merge":         true,
		"a.load b.merge b.flush a.merge a.load b.merge": true,
	} {
		for _, skew := range []time.Duration{-time.Hour, 0, time.Hour} {
			now, source := time.Now(), []byte("return 1")
			a := &Cache{Clock: func() time.Time { return now }}
			b := &Cache{Clock: func() time.Time { return now.Add(skew) }}
			var last *Cache
			for step := range strings.FieldsSeq(steps) {
				own, other := a, b
				if step[0] == 'b' {
					own, other = b, a
				}
				switch step[2:] {
				case "load":
					own.Load(source)
				case "eval":
					own.GetOrCompile(source)
				case "flush":
					own.Flush()
				case "clear":
					own.Clear()
				case "merge":
					mergeCache(own, other, scriptcopy.Version{})
				}
				last = own
			}
			if got := last.Has(Sum(source)); got != want {
				t.Errorf("%s, with a skew of %v: the script is cached: %t", steps, skew, got)
			}
		}
	}
}

func TestMergedCacheKeepsItsBounds(t *testing.T) {
	var from, to Cache
	pinned, _ := from.Load([]byte("return 'pinned'"))
	for i := range cacheScripts {
		from.GetOrCompile(fmt.Appendf(nil, "return %d", i))
	}
	to.GetOrCompile([]byte("return 'own'"))
	_, err := mergeCache(&to, &from, scriptcopy.Version{})
	if count, _ := to.Size(); err != nil || count != cacheScripts+1 || !to.Has(pinned.SHA) {
		t.Errorf("%d scripts are cached: %v", count, err)
	}

	known := from.State().Version
	from.Load([]byte("return 'later'"))
	if sent, err := mergeCache(&to, &from, known); sent != 1 || err != nil {
		t.Errorf("the second transfer has %d scripts: %v", sent, err)
	}

	const memory = 4 << 20
	small := Cache{Memory: budget.New(memory).NewAccount()}
	_, err = mergeCache(&small, &from, scriptcopy.Version{})
	if _, bytes := small.Size(); err == nil || bytes > memory || !small.Has(pinned.SHA) {
		t.Errorf("a budget of %d bytes holds %d: %v", memory, bytes, err)
	}
}

// A client sends a script to one node again, before that node hears of another's flush.
func TestScriptThatSurvivesFlushIsCopiedAgain(t *testing.T) {
	now, source := time.Now(), []byte("return 1")
	clock := func() time.Time {
		now = now.Add(time.Second)
		return now
	}
	from, to := &Cache{Clock: clock}, &Cache{Clock: clock}
	from.GetOrCompile(source)
	known := from.State().Version
	mergeCache(to, from, scriptcopy.Version{})
	to.Flush()
	from.GetOrCompile(source)
	from.ImportFlush(to.State().Flushed)
	if _, err := mergeCache(to, from, known); err != nil || !to.Has(Sum(source)) {
		t.Errorf("the script was not copied: %v", err)
	}
}
