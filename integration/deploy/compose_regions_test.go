package deploy

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// westServices are those of the profile regions.
var westServices = []string{"west-haproxy", "west-meta-1", "west-meta-2", "west-meta-3", "west-data-1", "west-data-2", "west-data-3"}

// TestComposeRegions runs the drill of docs/regions.md in containers.
func TestComposeRegions(t *testing.T) {
	c := startComposed(t)
	token := c.create("shop", "--durability", "replicated")
	east := c.oneAddress(token)
	west := redis.NewClient(&redis.Options{Addr: c.westProxy, Password: token})
	defer west.Close()
	var steps []string
	write := func(step string, client *redis.Client) {
		steps = append(steps, step)
		c.until("a write "+step, func() error { return client.Set(t.Context(), step, "", 0).Err() })
	}
	inWest := func(command string) {
		args := append([]string{"exec", c.container("west-meta-1"), "/atoll"}, strings.Fields(command)...)
		c.until(command, func() error {
			if out, err := exec.CommandContext(t.Context(), "docker", args...).CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
	write("without a standby", east)
	c.compose("--profile", "regions", "up", "-d")
	c.serving(6)
	c.up() // It also waits for the standby's nodes.
	write("through the standby", west)
	inWest("region switch west")
	write("after a switch", east)
	inWest("region switch default")

	c.compose(append([]string{"kill"}, nodeServices...)...)
	inWest("region promote --accept-loss")
	write("after the promotion", west)
	c.compose("--profile", "regions", "up", "-d")
	inWest("region switch default")
	write("after the failback", east)
	c.requireWrites(token, steps, 1, 2, 3)
	cluster.Must(t, west.Get(t.Context(), "after the failback").Err())
}
