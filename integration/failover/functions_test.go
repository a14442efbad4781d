package failover

import (
	"context"
	"fmt"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// functionsCode registers a function that only reads, and one that writes.
const functionsCode = `#!lua name=lib
redis.register_function{function_name = 'reads', callback = function(keys) return redis.call('GET', keys[1]) end, flags = {'no-writes'}}
redis.register_function('writes', function(keys, args) return redis.call('SET', keys[1], args[1]) end)`

// TestFunctions checks that after a restart, a full sync and a switchover, a node has each namespace's functions from
// its first answer that isn't LOADING.
func TestFunctions(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		in := startSyncCase(t)
		token, other := in.meta.CreateNamespace("tenant"), in.meta.CreateNamespace("other")
		// This is refused until the cluster knows that all nodes support functions.
		in.primary.RetryUntil("functions can be loaded", func(ctx context.Context) error {
			_, err := in.primary.Do(ctx, token, "FUNCTION", "LOAD", "REPLACE", functionsCode)
			return err
		})
		in.primary.RequireReplies(token, "FCALL writes 1 k v1", "OK")

		answers := func(when string, p *cluster.Process, value string) {
			t.Helper()
			err := untilAnswered(t.Context(), p, func(c *cluster.RawClient) (bool, error) {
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
		in.follower.RequireReplies(token, "FCALL writes 1 k v2", "OK") // The replica forwards it.
		in.meta.SwitchOverTo(target)
		in.primary.Stop() // so that only the new primary can answer
		in.follower.RequireReplies(token, "FCALL writes 1 k v3", "OK")
		answers("after the switchover", in.follower, "v3")
		cluster.OpenSession(t, in.follower, other).Expect("FCALL reads 1 k", "Function not found")
	})
}
