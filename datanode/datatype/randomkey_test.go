package datatype_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// Keys that form a regular trie are equally likely, whatever the gaps between their bytes, and however long their common prefix is.
// No pick uses up a budget of several hundred seeks.
func TestRandomKeyInRegularTries(t *testing.T) {
	const picksPerKey = 60
	for name, c := range map[string]struct{ prefix, alphabet string }{
		"digits":      {"user:", "0123456789"},
		"hexadecimal": {"", "0123456789abcdef"},
		"long prefix": {strings.Repeat("p", 1500), "0123456789"},
		"far apart":   {"\xff", "\x00\x01\x40\xc0\xfe\xff"},
	} {
		t.Run(name, func(t *testing.T) {
			b := &bench{store: storetest.Open(t), limits: datatype.DefaultLimits}
			picks := map[string]int{}
			b.write(t, func(s datatype.Space) {
				for _, first := range []byte(c.alphabet) {
					for _, second := range []byte(c.alphabet) {
						key := fmt.Appendf(nil, "%s%s:shared:%s", c.prefix, []byte{first}, []byte{second})
						s.SetString(key, make([]byte, 600), 0) // A sample then has too few keys for the last branching.
						picks[string(key)] = 0
					}
				}
			})
			budget := &work.Budget{Clock: func() time.Duration { return 1 }}
			b.store.Namespace(namespace).Begin(&b.tx, store.TxOptions{Walks: true, Work: budget})
			defer b.tx.End()
			random := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
			for range picksPerKey * len(picks) {
				budget.Start(time.Millisecond)
				key, _ := b.space().RandomKey(random.Int64N)
				if _, ok := picks[string(key)]; !ok {
					t.Fatalf("%.100q is no key", key)
				}
				picks[string(key)]++
			}
			for key, n := range picks {
				if n < picksPerKey/4 || n > 2*picksPerKey {
					t.Errorf("%q came up %d times, want about %d", key[len(c.prefix):], n, picksPerKey)
				}
			}
		})
	}
}
