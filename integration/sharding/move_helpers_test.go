package sharding

import (
	"context"
	"fmt"
	"regexp"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// startGroupsInSync is like cluster.StartGroups, and also waits until all replicas are in sync.
func startGroupsInSync(t *testing.T, sizes ...int) []*cluster.Group {
	groups := cluster.StartGroups(t, sizes...)
	for _, g := range groups {
		g.AwaitInSync()
	}
	return groups
}

// startCLI starts a command. The returned function waits for its end, and matches its error, stdout and stderr as one text.
func startCLI(p *cluster.Process, args ...string) (endsWith func(pattern string)) {
	ended := make(chan string, 1)
	go func() {
		stdout, stderr, err := p.CLI(args...)
		ended <- fmt.Sprint(err, "\n", stdout, stderr)
	}()
	return func(pattern string) {
		p.T.Helper()
		if got := <-ended; !regexp.MustCompile("(?s)" + pattern).MatchString(got) {
			p.T.Fatalf("%v ended with %s", args, got)
		}
	}
}

// slotAwareClient returns a Redis Cluster client that first asks this node.
func slotAwareClient(p *cluster.Process, token string) *redis.ClusterClient {
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{p.RESPAddr}, Password: token, Dialer: cluster.Dial, ReadTimeout: cluster.ReadyWait})
	p.T.Cleanup(func() { _ = c.Close() })
	return c
}

// untilSet waits until a node has accepted a SET.
func untilSet(p *cluster.Process, token, key, value string) {
	p.T.Helper()
	p.RetryUntil("writing "+key, func(ctx context.Context) error {
		_, err := p.Do(ctx, token, "SET", key, value)
		return err
	})
}
