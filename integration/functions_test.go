package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// functionsCode registers a function that only reads, and one that writes.
const functionsCode = `#!lua name=lib
redis.register_function{function_name = 'reads', callback = function(keys) return redis.call('GET', keys[1]) end, flags = {'no-writes'}}
redis.register_function('writes', function(keys, args) return redis.call('SET', keys[1], args[1]) end)`

// TestFunctions checks that after a restart, a full sync and a promotion, a node has each namespace's functions from
// its first answer that isn't LOADING.
func TestFunctions(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	in := startSyncCase(t)
	in.meta.UseLongLease()
	token, other := in.meta.CreateNamespace("tenant"), in.meta.CreateNamespace("other")
	// This is refused until the cluster knows that all nodes support functions.
	in.primary.RetryUntil("functions can be loaded", func(ctx context.Context) error {
		_, err := in.primary.Do(ctx, token, "FUNCTION", "LOAD", "REPLACE", functionsCode)
		return err
	})
	in.must(in.primary, token, "FCALL", "writes", "1", "k", "v1")

	answers := func(when string, p *cluster.Process, value string) {
		t.Helper()
		at := &syncCase{t: t, follower: p}
		err := at.untilAnswered(t.Context(), func(c *cluster.RawClient) (bool, error) {
			r, err := c.Do("AUTH", token)
			if err != nil || loading(r) {
				return false, nil
			}
			r, err = c.Do("FCALL", "reads", "1", "k")
			if err != nil || loading(r) {
				return false, nil
			}
			if len(r) != 1 || r[0] != value {
				return true, fmt.Errorf("FCALL answered %q, want %q", r, value)
			}
			if r, err = c.Do("FUNCTION", "LIST", "WITHCODE"); err != nil || r[len(r)-1] != functionsCode {
				return true, fmt.Errorf("FUNCTION LIST answered %q, %w", r, err)
			}
			return true, nil
		})
		if err != nil {
			t.Errorf("%s: %v", when, err)
		}
	}
	in.primary.Kill()
	in.primary.Start()
	answers("after a killed primary's restart", in.primary, "v1")
	in.follower.Start()
	answers("after a full sync", in.follower, "v1")

	target := in.meta.AwaitNodeID(in.follower)
	if r := in.must(in.follower, token, "FCALL", "writes", "1", "k", "v2"); r[0] != "OK" { // The replica forwards it.
		t.Errorf("FCALL on a replica answered %q", r)
	}
	in.meta.Promote(target)
	in.primary.Stop() // so that only the new primary can answer
	in.follower.RetryUntil("the new primary writes", func(ctx context.Context) error {
		_, err := in.follower.Do(ctx, token, "FCALL", "writes", 1, "k", "v3")
		return err
	})
	answers("after the promotion", in.follower, "v3")
	if _, err := in.follower.Do(t.Context(), other, "FCALL", "reads", 1, "k"); err == nil || !strings.Contains(err.Error(), "Function not found") {
		t.Errorf("another namespace's function answered %v", err)
	}
}
