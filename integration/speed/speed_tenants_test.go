package speed

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// idleTenant is a kind of namespace that is used once, and then left alone.
type idleTenant struct {
	settings        adminapi.CreateNamespace
	commands        []string
	deleted, purged bool
}

// liveTenants returns the kinds of namespace that stay, and have data.
func liveTenants() []idleTenant {
	limits := map[string]adminapi.SetLimit{"keys": {Soft: 800, Hard: 1000}, "commands_per_second": {Hard: 1000}, "execution_ms_per_second": {Hard: 500}}
	return []idleTenant{
		{commands: []string{"MSET a 1 b 2", "PUBLISH channel hello"}},
		{commands: []string{"SET a 1 EX 864000", "HSET h f v", "HEXPIRE h 864000 FIELDS 1 f"}},
		{commands: []string{"SET a 1"}, settings: adminapi.CreateNamespace{Limits: limits}},
		{commands: []string{"SET a 1"}, settings: adminapi.CreateNamespace{Limits: limits, Eviction: "allkeys-lru"}},
		{commands: []string{"FT.CREATE i SCHEMA t TEXT", "HSET h t hello"}},
		{commands: []string{"EVAL return(redis.call('INCR',KEYS[1])) 1 a"}},
	}
}

// idleTenants returns all kinds of idle namespace.
func idleTenants() []idleTenant {
	return append(liveTenants(),
		idleTenant{},
		idleTenant{commands: []string{"FT.CREATE i SCHEMA t TEXT", "HSET h t hello", "FLUSHDB"}},
		idleTenant{commands: []string{"SET a 1"}, deleted: true},
		idleTenant{commands: []string{"SET a 1 EX 864000"}, deleted: true, purged: true},
	)
}

// createIdleTenants creates and uses namespaces of each kind in turn.
func createIdleTenants(t *testing.T, server *cluster.Process, kinds []idleTenant, count int) {
	t.Helper()
	admin := server.Admin()
	ids := make([]uint64, count)
	name := func(i int) string { return fmt.Sprint("tenant-", i) }
	secret := func(i int) string { return fmt.Sprintf("the-secret-of-%08d", i) }
	forEachTenant(t, server, count, func(i int, _ *cluster.RawClient) error {
		settings := kinds[i%len(kinds)].settings
		settings.Name = name(i)
		settings.Token = &adminapi.CreateToken{Secret: secret(i)}
		created, err := admin.CreateNamespace(t.Context(), settings)
		ids[i] = created.Namespace.ID
		return err
	})
	createTenants(t, admin, 1, count, count) // A node that knows this last namespace knows all others.
	awaitToken(server, secret(count))
	forEachTenant(t, server, count, func(i int, c *cluster.RawClient) error {
		if commands := kinds[i%len(kinds)].commands; len(commands) > 0 {
			return runLines(c, append([]string{"AUTH " + secret(i)}, commands...)...)
		}
		return nil
	})
	forEachTenant(t, server, count, func(i int, _ *cluster.RawClient) (err error) {
		kind := kinds[i%len(kinds)]
		if kind.deleted {
			_, err = admin.DeleteNamespace(t.Context(), name(i))
		}
		if kind.purged && err == nil {
			_, err = admin.PurgeNamespace(t.Context(), ids[i])
		}
		return err
	})
}

// forEachTenant calls f for the numbers below count, from several goroutines with a connection each.
func forEachTenant(t *testing.T, server *cluster.Process, count int, f func(int, *cluster.RawClient) error) {
	t.Helper()
	const callers = 61
	var wg sync.WaitGroup
	for first := range callers {
		c, err := cluster.DialRaw(server.RESPAddr)
		cluster.Must(t, err)
		wg.Go(func() {
			defer c.Close()
			for i := first; i < count && !t.Failed(); i += callers {
				if err := f(i, c); err != nil {
					t.Errorf("tenant %d: %v", i, err)
				}
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

func runLines(c *cluster.RawClient, lines ...string) error {
	for _, line := range lines {
		reply, err := c.Do(strings.Fields(line)...)
		if err != nil {
			return fmt.Errorf("%s: %w", line, err)
		}
		if strings.HasPrefix(reply[0], "-") {
			return fmt.Errorf("%s: %s", line, reply[0])
		}
	}
	return nil
}

func mustDo(t *testing.T, c *cluster.RawClient, line string) {
	t.Helper()
	cluster.Must(t, runLines(c, line))
}

const neighbourSecret = "the-secret-of-the-neighbour"

// connectNeighbour creates a namespace for an active tenant, and connects to it.
func connectNeighbour(t *testing.T, server *cluster.Process) *cluster.RawClient {
	_, err := server.Admin().CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: "neighbour", Token: &adminapi.CreateToken{Secret: neighbourSecret}})
	cluster.Must(t, err)
	awaitToken(server, neighbourSecret)
	c, err := cluster.DialRaw(server.RESPAddr)
	cluster.Must(t, err)
	t.Cleanup(c.Close)
	mustDo(t, c, "AUTH "+neighbourSecret)
	return c
}

// testSpeedIdleTenants measures what -speed.namespaces idle namespaces cost a server and a replica, after each was used once.
// The peak is the highest resident memory since the start of the process.
func testSpeedIdleTenants(t *testing.T) {
	const settle, span = 45 * time.Second, 30 * time.Second
	server := cluster.StartServer(t)
	neighbour := connectNeighbour(t, server)
	w := table(t, fmt.Sprint(*speedNamespaces, " idle namespaces\t% of a core\tresident MiB\tpeak MiB\tprocessor seconds since the start"))
	measure := func(label string, p *cluster.Process, step func()) {
		began, before := time.Now(), usedSeconds(t, p)
		for time.Since(began) < span {
			step()
			time.Sleep(20 * time.Millisecond) // not for ordering: this paces the neighbour
		}
		share := 100 * (usedSeconds(t, p) - before) / time.Since(began).Seconds()
		fmt.Fprintf(w, "%s\t%.1f\t%.0f\t%.0f\t%.1f\n", label, share, residentMiB(t, p), memoryMiB(t, p, "VmHWM:"), before)
	}
	rest := func() {}
	expire := func() { mustDo(t, neighbour, fmt.Sprintf("SET %d v PX 100", time.Now().UnixNano())) }

	measure("without them, a neighbour's keys expire", server, expire)
	createIdleTenants(t, server, liveTenants(), *speedNamespaces)
	time.Sleep(settle) // not for ordering: the namespaces become idle
	measure("server", server, rest)
	measure("a neighbour's keys expire", server, expire)
	server.Stop()
	server.Restart()
	awaitToken(server, neighbourSecret)
	time.Sleep(span) // not for ordering: the background work of a start counts too
	measure("after a restart", server, rest)
	replica := server.StartDataNode()
	awaitToken(replica, neighbourSecret)
	time.Sleep(span) // not for ordering, as above
	measure("replica", replica, rest)
}

// usedSeconds returns the processor time of a running process.
func usedSeconds(t *testing.T, p *cluster.Process) (seconds float64) {
	const ticksPerSecond = 100
	for _, field := range strings.Fields(cluster.ReadText(fmt.Sprintf("/proc/%d/stat", p.PID())))[13:15] { // utime and stime
		ticks, err := strconv.ParseFloat(field, 64)
		cluster.Must(t, err)
		seconds += ticks / ticksPerSecond
	}
	return seconds
}
