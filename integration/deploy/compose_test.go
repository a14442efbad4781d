package deploy

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

var testCompose = flag.Bool("compose", false, "run the cluster of deploy/compose in containers")

// composed is a docker-compose project that belongs to one test.
type composed struct {
	t       *testing.T
	project string
	ports   []string // loopback RESP ports of data-1 to data-7
	env     []string
	join    string // directory of the join token
	backups string // directory mounted as /backups in the data nodes
}

func newComposed(t *testing.T) *composed {
	t.Helper()
	addrs := porttest.Addrs(t, 8)
	c := &composed{t: t, project: fmt.Sprintf("atoll-test-%d", os.Getpid()), join: t.TempDir(), backups: t.TempDir()}
	image := c.project + ":test"
	c.env = append(os.Environ(), "ATOLL_IMAGE="+image, "ATOLL_JOIN_DIR="+c.join, "ATOLL_BACKUP_DIR="+c.backups, "ATOLL_BACKUP_LOG_EVERY=1s")
	for i, addr := range addrs {
		_, port, err := net.SplitHostPort(addr)
		if err != nil {
			t.Fatal(err)
		}
		name := fmt.Sprintf("ATOLL_RESP_PORT_%d", i+1)
		if i == len(addrs)-1 {
			name = "ATOLL_HTTP_PORT"
		} else {
			c.ports = append(c.ports, port)
			c.env = append(c.env, fmt.Sprintf("ATOLL_RESP_ADVERTISE_%d=127.0.0.1:%s", i+1, port))
		}
		c.env = append(c.env, name+"="+port)
	}
	if out, err := exec.Command("../../deploy/image", image).CombinedOutput(); err != nil {
		t.Fatalf("build the image: %v\n%s", err, out)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.compose("logs", "--tail=40"))
		}
		c.compose("--profile", "grow", "--profile", "groups", "down", "-v", "--timeout", "20")
		if out, err := exec.Command("docker", "rmi", "-f", image).CombinedOutput(); err != nil {
			t.Errorf("remove the image: %v\n%s", err, out)
		}
	})
	return c
}

// compose runs docker-compose, which has to succeed, and returns what it printed.
func (c *composed) compose(args ...string) string {
	c.t.Helper()
	out, err := c.tryCompose(args...)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

func (c *composed) tryCompose(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "docker-compose", append([]string{"-f", "../../deploy/compose/docker-compose.yml", "-p", c.project}, args...)...)
	cmd.Env = c.env
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("docker-compose %s: %w\n%s%s", strings.Join(args, " "), err, out, stderr.String())
	}
	return string(out), nil
}

func (c *composed) atoll(args ...string) string {
	c.t.Helper()
	return c.compose(append([]string{"exec", "-T", "meta-1", "/atoll"}, args...)...)
}

// until polls f until it returns nil, and fails the test after 90 s.
func (c *composed) until(what string, f func() error) {
	c.t.Helper()
	deadline := time.Now().Add(90 * time.Second)
	for {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// serving waits until exactly the given number of data nodes are live and serving.
func (c *composed) serving(nodes int) {
	c.t.Helper()
	c.until(fmt.Sprintf("%d nodes serve", nodes), func() error {
		var list []adminapi.Node
		out, err := c.tryCompose("exec", "-T", "meta-1", "/atoll", "node", "list", "--output", "json")
		if err := errors.Join(err, json.Unmarshal([]byte(out), &list)); err != nil {
			return err
		}
		good := 0
		for _, n := range list {
			if n.Live && n.Report != nil && n.Report.State == "serving" {
				good++
			}
		}
		if good != nodes {
			return fmt.Errorf("%d of %d", good, nodes)
		}
		return nil
	})
}

func (c *composed) client(node int, token string) *redis.Client {
	c.t.Helper()
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + c.ports[node-1], Password: token, MaxRetries: -1, Protocol: 3, DisableIdentity: true})
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

// invite puts a new join token where the containers read it.
func (c *composed) invite(args ...string) {
	c.t.Helper()
	token := c.atoll(append([]string{"node", "invite", "-q"}, args...)...)
	if err := os.WriteFile(filepath.Join(c.join, "token"), []byte(token), 0o644); err != nil {
		c.t.Fatal(err)
	}
}

// container returns the id of a service's container.
func (c *composed) container(service string) string {
	return strings.TrimSpace(c.compose("ps", "-q", service))
}

// replace gives a data node an empty disk, without recreating any other container.
func (c *composed) replace(service string) {
	c.t.Helper()
	before := map[string]string{"meta-1": "", "data-1": "", "data-3": ""}
	for other := range before {
		before[other] = c.container(other)
	}
	c.invite("--for", service)
	c.compose("rm", "-sf", service)
	if out, err := exec.Command("docker", "volume", "rm", c.project+"_"+service).CombinedOutput(); err != nil {
		c.t.Fatalf("%v: %s", err, out)
	}
	c.compose("up", "-d", service)
	for other, id := range before {
		if now := c.container(other); now != id {
			c.t.Errorf("the container of %s was made anew", other)
		}
	}
}

// bundle checks the debug bundle that a data container writes to stdout.
func (c *composed) bundle() {
	c.t.Helper()
	file := filepath.Join(c.t.TempDir(), "admin-token")
	if out, err := exec.Command("docker", "cp", c.container("meta-1")+":/data/admin-token", file).CombinedOutput(); err != nil {
		c.t.Fatalf("%v: %s", err, out)
	}
	path := filepath.Join(c.t.TempDir(), "bundle.tar.gz")
	data := c.compose("exec", "-T", "-e", "ATOLL_TOKEN="+strings.TrimSpace(cluster.ReadText(file)), "data-1", "/atoll", "debug", "bundle", "-")
	if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
		c.t.Fatal(err)
	}
	files := cluster.ReadBundle(c.t, path)
	if files["errors.txt"] != "" || !strings.Contains(files["api/nodes.json"], "data-1") || !strings.Contains(files["info.txt"], "# Keyspace") {
		c.t.Errorf("the bundle of a data container lacks something: %s", files["errors.txt"])
	}
}

// create makes a namespace, and returns its token.
func (c *composed) create(name string) string {
	c.t.Helper()
	var created adminapi.CreatedNamespace
	if err := json.Unmarshal([]byte(c.atoll("ns", "create", name, "--output", "json")), &created); err != nil {
		c.t.Fatal(err)
	}
	return created.Token.Secret
}

// sentinel checks that a Sentinel client outside the containers can find the primary and write to it.
func (c *composed) sentinel(token string) {
	c.t.Helper()
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "atoll", SentinelAddrs: []string{"127.0.0.1:" + c.ports[2]}, Password: token, Protocol: 3, DisableIdentity: true,
	})
	defer client.Close()
	if err := client.Set(c.t.Context(), "from-outside", "v", 0).Err(); err != nil {
		c.t.Errorf("by way of Sentinel's commands: %v", err)
	}
}

// startComposed starts a new cluster as the compose file's comment says.
func startComposed(t *testing.T) *composed {
	t.Helper()
	if !*testCompose {
		t.Skip("containers are started with -compose")
	}
	for _, tool := range []string{"docker", "docker-compose"} {
		cluster.NeedProgram(t, tool)
	}
	cluster.Need(t, "docker", exec.Command("docker", "info").Run())
	c := newComposed(t)
	c.compose("up", "-d", "meta-1")
	c.until("meta-1 answers", func() error {
		_, err := c.tryCompose("exec", "-T", "meta-1", "/atoll", "health", "meta")
		return err
	})
	c.invite("--role", "server", "--uses", "6")
	c.compose("up", "-d")
	c.serving(3)
	return c
}

// TestComposeRestore deletes every volume of the cluster and restores it with one command. Data created after the backup must come back
// too.
func TestComposeRestore(t *testing.T) {
	c := startComposed(t)
	restore := func() (string, error) {
		cmd := exec.Command("../../deploy/compose/restore", "/backups/first")
		cmd.Env = append(c.env, "COMPOSE_PROJECT_NAME="+c.project)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	place := filepath.Join(c.backups, "first")
	cluster.Must(t, errors.Join(os.Mkdir(place, 0o700), os.Chmod(place, 0o777), os.Chmod(c.backups, 0o755)))
	c.atoll("backup", "schedule", "--to", "/backups/first", "--every", "24h")
	c.atoll("backup", "run")
	late := c.create("late")
	cluster.Must(t, c.client(1, late).Set(t.Context(), "k", "v", 0).Err())
	at := cluster.MomentBetween().Format(time.RFC3339Nano)
	c.until("the point in time is archived", func() error {
		_, err := c.tryCompose("exec", "-T", "data-1", "/atoll", "backup", "fetch", "/backups/first", "/tmp/"+rand.Text(), "--at", at)
		return err
	})
	if out, err := restore(); err == nil || !strings.Contains(out, "holds a node already") {
		t.Fatalf("a restore over the running cluster: %v\n%s", err, out)
	}
	c.compose("down", "-v", "--timeout", "1")

	if out, err := restore(); err != nil || !strings.Contains(out, "no backup schedule") {
		t.Fatalf("%v\n%s", err, out)
	}
	for node := 1; node <= 3; node++ {
		if got, err := c.client(node, late).Get(t.Context(), "k").Result(); err != nil || got != "v" {
			t.Errorf("data-%d has %q, %v", node, got, err)
		}
	}
}

// TestCompose runs the compose cluster. A fourth data node must list all namespaces from its first answer. A container
// of each kind is killed under load, and no acknowledged write may be lost.
func TestCompose(t *testing.T) {
	c := startComposed(t)

	const namespaces = 20
	tokens := map[string]string{}
	for i := range namespaces {
		name := fmt.Sprintf("tenant-%d", i)
		tokens[name] = c.create(name)
	}
	ctx := t.Context()
	for name, token := range tokens {
		if err := c.client(1, token).Set(ctx, "who", name, 0).Err(); err != nil {
			t.Fatal(err)
		}
	}

	c.compose("--profile", "grow", "up", "-d", "data-4")
	c.until("data-4 answers", func() error { return c.client(4, tokens["tenant-0"]).Ping(ctx).Err() })
	for name, token := range tokens { // every token must work from the node's first reply
		if got, err := c.client(4, token).Get(ctx, "who").Result(); err != nil || got != name {
			t.Errorf("%s on the new node: %q, %v", name, got, err)
		}
	}
	c.serving(4)
	c.sentinel(tokens["tenant-0"])
	c.replace("data-2")
	c.serving(4)
	c.bundle()

	c.atoll("ns", "update", "tenant-1", "--durability", "replicated") // a failover may lose async writes
	load := c.load(ctx, tokens["tenant-1"])
	probe := c.client(2, tokens["tenant-1"])
	writes := func() error { return probe.Set(ctx, "probe", "v", 0).Err() }
	for _, victim := range []string{"meta-2", "data-3", "data-1"} { // the last one is the primary
		c.compose("kill", victim)
		c.until("writes go on without "+victim, writes)
		c.compose("start", victim)
		c.serving(4)
	}
	c.compose("--profile", "grow", "up", "-d", "--force-recreate") // as an image upgrade does
	c.until("writes go on in new containers", writes)
	c.requireWrites(tokens["tenant-1"], load(), 1, 2, 3, 4)
}

// TestComposeGroups adds the second group as deploy/README.md says, moves a namespace there under load, and kills that
// group's primary. No acknowledged write may be lost, and the nodes of both groups must serve the namespace.
func TestComposeGroups(t *testing.T) {
	c, ctx := startComposed(t), t.Context()
	token := c.create("acme")
	c.atoll("ns", "update", "acme", "--durability", "replicated") // a failover may lose async writes
	c.atoll("group", "create", "2")
	c.invite("--group", "2", "--uses", "3")
	c.compose("--profile", "groups", "up", "-d")
	c.serving(6)

	load := c.load(ctx, token)
	c.until("group 2 takes the namespace", func() error { // The move is refused until the group's replicas are in sync.
		_, err := c.tryCompose("exec", "-T", "meta-1", "/atoll", "ns", "move", "acme", "--to", "2", "--dry-run")
		return err
	})
	c.atoll("ns", "move", "acme", "--to", "2")
	var group adminapi.GroupStatus
	c.until("group 2 can fail over", func() error {
		var list []adminapi.GroupStatus
		cluster.Must(t, json.Unmarshal([]byte(c.atoll("group", "status", "2", "--output", "json")), &list))
		if group = list[0]; group.Failover != adminapi.FailoverOn || len(group.InSync) != 3 {
			return fmt.Errorf("the group is %+v", group)
		}
		return nil
	})
	c.compose("kill", group.Primary)
	probe := c.client(1, token)
	c.until("writes go on without "+group.Primary, func() error { return probe.Set(ctx, "probe", "v", 0).Err() })
	c.compose("start", group.Primary)
	c.serving(6)
	c.sentinel(token)
	c.requireWrites(token, load(), 1, 2, 3, 5, 6, 7)
}

// requireWrites checks that load has had writes acknowledged, and that each of the data nodes returns all of them.
func (c *composed) requireWrites(token string, acknowledged int, nodes ...int) {
	c.t.Helper()
	c.t.Logf("%d writes were acknowledged", acknowledged)
	if acknowledged == 0 {
		c.t.Error("no write was acknowledged")
	}
	for _, node := range nodes {
		client := c.client(node, token)
		c.until(fmt.Sprintf("data-%d has every acknowledged write", node), func() error {
			for i := range acknowledged {
				if _, err := client.Get(c.t.Context(), fmt.Sprintf("key-%d", i)).Result(); err != nil {
					return fmt.Errorf("key-%d: %w", i, err)
				}
			}
			return nil
		})
	}
}

// load writes new keys through data-2, and retries each until it is acknowledged. The returned function stops the
// writes and returns their number.
func (c *composed) load(ctx context.Context, token string) (stop func() int) {
	client := c.client(2, token)
	var stopped atomic.Bool
	var n int
	var wg sync.WaitGroup
	wg.Go(func() {
		for !stopped.Load() && ctx.Err() == nil {
			err := client.Set(ctx, fmt.Sprintf("key-%d", n), n, 0).Err()
			switch {
			case err == nil:
				n++
			case errors.Is(err, context.Canceled):
				return
			}
			time.Sleep(time.Millisecond)
		}
	})
	return func() int {
		stopped.Store(true)
		wg.Wait()
		return n
	}
}
