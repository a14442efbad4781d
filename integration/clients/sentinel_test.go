package clients

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

var sentinelFailovers = flag.Int("sentinel.failovers", 0, "failovers that Sentinel's clients and workers go through, every other one by a kill; 0: three planned ones")

// sentinelNodes returns the size of the group. Kills need three nodes, since an in-sync set of two doesn't drop a dead member.
func sentinelNodes() int {
	if *sentinelFailovers > 0 {
		return 3
	}
	return 2
}

// primaries yields the primary of each round, and changes the primary between rounds. A killed node stays down for its
// round.
func primaries(g *cluster.Group) iter.Seq2[int, *cluster.Process] {
	return func(yield func(int, *cluster.Process) bool) {
		at := g.AwaitInSync()
		for round := range 1 + cmp.Or(*sentinelFailovers, 3) {
			var killed *cluster.Process
			if *sentinelFailovers > 0 && round%2 == 1 {
				former := g.AwaitInSync()
				killed, at = g.Nodes[former], g.KillPrimary(former)
			} else if round > 0 {
				at = (g.AwaitInSync() + 1) % len(g.Nodes)
				// The API returns when the switchover has begun, so the round runs during it.
				_, err := g.Meta.Admin().Promote(g.T.Context(), g.ID, adminapi.Promote{Target: g.IDs[at]})
				cluster.Must(g.T, err)
			}
			if !yield(round, g.Nodes[at]) {
				return
			}
			g.Await("seeing the round's primary", func(s adminapi.GroupStatus) bool { return s.Primary == g.IDs[at] })
			if killed != nil {
				killed.Start() // the next round waits until it is in sync
			}
		}
	}
}

// follower is a client in Sentinel mode, whose connection string never changes. set writes a key through the primary,
// within cluster.ReadyWait.
type follower struct {
	name string
	set  func(key string) error
}

// sentinels holds the addresses at which clients ask for the primary without a token, and the tenant's credentials.
type sentinels struct {
	resp, own []string // the data ports, and the dedicated --sentinel-addr ports
	tenant    *redis.Options
}

// joinSentinels fills an empty group with nodes that have a --sentinel-addr, and creates a namespace there.
func joinSentinels(g *cluster.Group, namespace string, args ...string) sentinels {
	var at sentinels
	for range sentinelNodes() {
		own := porttest.Addr(g.T)
		n := g.Join(append([]string{"--sentinel-addr", own}, args...)...)
		at.resp = append(at.resp, n.RESPAddr)
		at.own = append(at.own, own)
	}
	at.tenant = &redis.Options{Username: namespace, Password: g.CreateNamespace(namespace)}
	return at
}

// sentinelClientsFollowPrimary needs a group whose replicas refuse writes, so that a client that doesn't follow fails.
func sentinelClientsFollowPrimary(t *testing.T, g *cluster.Group, at sentinels) {
	g.Meta.MustCLI("cluster", "update", "--require-token", "on") // Otherwise local clients need no token.
	clients := []follower{
		goRedisFollower(t, "go-redis", at.resp, at.tenant), goRedisFollower(t, "go-redis at sentinel-addr", at.own, at.tenant),
		rueidisFollower(t, "rueidis", at.own, at.tenant, ""), rueidisFollower(t, "rueidis with a token", at.resp, at.tenant, at.tenant.Password),
	}
	clients = append(clients, at.programFollowers(t, "", at.resp)...)
	if sizetest.Long(t) {
		clients = append(clients, at.programFollowers(t, " at sentinel-addr", at.own)...)
	}
	for round, primary := range primaries(g) {
		writeWithAll(t, clients, fmt.Sprint("round-", round), primary, at.tenant.Password)
	}
}

// TestSentinelReplicas checks that clients read from the replica that SENTINEL names, and switch when the roles change.
func TestSentinelReplicas(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		replica := s.StartDataNode()
		replica.WaitReady()
		ids := []string{s.AwaitNodeID(replica), s.AwaitNodeID(s)}
		addrs, token := []string{s.RESPAddr, replica.RESPAddr}, s.CreateNamespace("shop")
		goRedis := redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: "x", SentinelAddrs: addrs, Password: token, ReplicaOnly: true, ConnMaxLifetime: time.Millisecond, Dialer: cluster.Dial,
		})
		defer goRedis.Close()
		var rueidisClient rueidis.Client
		s.RetryUntil("naming a replica that is up", func(context.Context) (err error) {
			rueidisClient, err = rueidis.NewClient(rueidis.ClientOption{
				InitAddress: addrs, Password: token, ReplicaOnly: true, DisableCache: true, Sentinel: rueidis.SentinelOption{MasterSet: "x"},
				DialCtxFn: dialForRueidis,
			})
			return err
		})
		defer rueidisClient.Close()
		for _, want := range []string{replica.RESPAddr, s.RESPAddr} {
			_, port, _ := net.SplitHostPort(want)
			for name, info := range map[string]func(context.Context) (string, error){
				"go-redis": func(ctx context.Context) (string, error) { return goRedis.Info(ctx, "server", "replication").Result() },
				"rueidis": func(ctx context.Context) (string, error) {
					return rueidisClient.Do(ctx, rueidisClient.B().Info().Section("server", "replication").Build()).ToString()
				},
			} {
				if err := persist(t.Context(), func(ctx context.Context) error {
					text, err := info(ctx)
					if err == nil && (!strings.Contains(text, "role:slave") || !strings.Contains(text, "tcp_port:"+port)) {
						err = fmt.Errorf("it reads from\n%s", text)
					}
					return err
				}); err != nil {
					t.Errorf("%s with the replica %s: %v", name, want, err)
				}
			}
			s.SwitchOverTo(ids[0])
			ids[0], ids[1] = ids[1], ids[0]
		}
	})
}

// programFollowers starts the non-Go Sentinel clients that are installed. where is appended to their names.
func (at *sentinels) programFollowers(t *testing.T, where string, addrs []string) (clients []follower) {
	t.Helper()
	for _, p := range []struct {
		name, tool string
		probe      []string
		run        []string
	}{
		{"redis-py", "python3-redis", pythonHas("redis"), []string{python, programs + "/sentinel.py"}},
		{"redis-rb", "ruby-redis", []string{"ruby", "-e", "require 'redis'"}, []string{"ruby", programs + "/sentinel.rb"}},
		{"php-redis", "php-redis", phpRuns("new RedisSentinel('127.0.0.1', 1);"), []string{"php", programs + "/sentinel.php"}},
		{"Predis", "php-predis", phpRuns("require 'Predis/Autoloader.php';"), []string{"php", programs + "/sentinel_predis.php"}},
		{"Redis.pm", "libredis-perl", []string{"perl", "-MRedis", "-e", "1"}, []string{"perl", programs + "/sentinel.pl"}},
	} {
		if cluster.Has(t, p.tool, p.probe...) {
			clients = append(clients, follower{p.name + where, startDialogue(t, at.environ(addrs), p.run...).ask})
		}
	}
	return clients
}

// environ returns a program's environment, with the Sentinels' addresses and its credentials.
func (at *sentinels) environ(addrs []string) []string {
	return []string{
		"SENTINELS=" + strings.Join(addrs, ","), "REDIS_USER=" + at.tenant.Username, "REDIS_TOKEN=" + at.tenant.Password,
		"PYTHONPATH=" + programs, "PYTHONDONTWRITEBYTECODE=1",
	}
}

// persist calls f until it succeeds, because clients report errors while there is no primary.
func persist(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.ReadyWait)
	defer cancel()
	for {
		err := f(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(cluster.PollEvery):
		}
	}
}

func goRedisFollower(t *testing.T, name string, addrs []string, as *redis.Options) follower {
	c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "any-name", SentinelAddrs: addrs, Username: as.Username, Password: as.Password})
	t.Cleanup(func() { _ = c.Close() })
	return follower{name, func(key string) error {
		return persist(t.Context(), func(ctx context.Context) error { return c.Set(ctx, key, "v", 0).Err() })
	}}
}

func rueidisFollower(t *testing.T, name string, addrs []string, as *redis.Options, sentinelPassword string) follower {
	t.Helper()
	c, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: addrs, Username: as.Username, Password: as.Password,
		Sentinel: rueidis.SentinelOption{MasterSet: "any-name", Password: sentinelPassword},
	})
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	t.Cleanup(c.Close)
	return follower{name, func(key string) error {
		return persist(t.Context(), func(ctx context.Context) error { return c.Do(ctx, c.B().Set().Key(key).Value("v").Build()).Error() })
	}}
}

// dialogue is a running client program. It reads key names from stdin, sets each key, and prints "ok" or an error.
type dialogue struct {
	in  io.Writer
	out *bufio.Reader
}

func startDialogue(t *testing.T, env []string, args ...string) *dialogue {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Env = append(os.Environ(), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var errs strings.Builder
	cmd.Stderr = &errs
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("%s:\n%s", strings.Join(args, " "), cluster.Tail(errs.String()))
		}
	})
	return &dialogue{in, bufio.NewReader(out)}
}

func (d *dialogue) ask(key string) error {
	if _, err := fmt.Fprintln(d.in, key); err != nil {
		return err
	}
	answer, err := d.out.ReadString('\n')
	if err == nil && answer != "ok\n" {
		err = errors.New(strings.TrimSpace(answer))
	}
	return err
}

// TestFailoverCommand checks that an admin's FAILOVER switches the primary back and forth, whether it is sent to the primary or to the
// replica.
func TestFailoverCommand(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		replica := s.StartDataNode()
		replica.WaitReady()
		s.AwaitNodeID(replica)
		leads := func(p *cluster.Process) bool {
			text, err := p.Do(t.Context(), s.AdminToken(), "INFO", "replication")
			return err == nil && strings.Contains(fmt.Sprint(text), "role:master")
		}
		host, port, err := net.SplitHostPort(s.RESPAddr)
		cluster.Must(t, err)
		for _, step := range []struct {
			args []any
			next *cluster.Process
		}{
			{[]any{"FAILOVER"}, replica}, {[]any{"FAILOVER", "TO", host, port}, s}, {[]any{"FAILOVER", "TIMEOUT", 5000}, replica},
		} {
			// This is refused until the other node is in sync again.
			persistErr := persist(t.Context(), func(ctx context.Context) error {
				_, err := s.Do(ctx, s.AdminToken(), step.args...)
				return err
			})
			if persistErr != nil {
				t.Fatalf("%v: %v", step.args, persistErr)
			}
			cluster.WaitFor(t, func() bool { return leads(step.next) }) // The new primary may learn of the change a moment later.
		}
		if _, err := replica.Do(t.Context(), s.AdminToken(), "FAILOVER", "ABORT"); err == nil || !strings.Contains(err.Error(), "no switchover is in progress") {
			t.Errorf("FAILOVER ABORT: %v", err)
		}
	})
}
