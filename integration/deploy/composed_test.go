package deploy

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

var testCompose = flag.Bool("compose", false, "run the cluster of deploy/compose in containers")

// nodeServices are the services that hold data or metadata, without any profile.
var nodeServices = []string{"data-1", "data-2", "data-3", "meta-1", "meta-2", "meta-3"}

// composed is a docker-compose project that belongs to one test.
type composed struct {
	t         *testing.T
	project   string
	dir       string // a copy of deploy/compose, since the scripts write backups and .env there
	file      string
	dns       string   // a second compose file, which keeps the containers' DNS queries on this machine
	ports     []string // loopback RESP ports of data-1 to data-7
	proxy     string   // HAProxy's address
	westProxy string   // the same for the profile regions
	env       []string
	began     time.Time // when up was first called
}

// newComposed builds Atoll's image and prepares a project, without starting it.
func newComposed(t *testing.T) *composed {
	t.Helper()
	if !*testCompose {
		t.Skip("containers are started with -compose")
	}
	cluster.NeedProgram(t, "docker-compose")
	cluster.NeedProgram(t, "haproxy")
	c := &composed{t: t, project: cluster.BuildImage(t), file: "docker-compose.yml", dns: filepath.Join(t.TempDir(), "dns.yml")}
	c.env = append(os.Environ(), "COMPOSE_PROJECT_NAME="+c.project, "ATOLL_IMAGE="+c.project+":test", "HAPROXY_IMAGE="+c.project+":haproxy",
		"ATOLL_BACKUP_LOG_EVERY=1s")
	c.dir = t.TempDir()
	copying := exec.Command("cp", "-p", "docker-compose.yml", "functions.sh", "haproxy.cfg", "restore", "up", c.dir)
	copying.Dir = "../../deploy/compose"
	cluster.Must(t, errors.Join(copying.Run(), os.Mkdir(filepath.Join(c.dir, "backups"), 0o755), os.Mkdir(filepath.Join(c.dir, "keys"), 0o700)))
	port := func(variable string) string {
		_, port, err := net.SplitHostPort(porttest.Addr(t))
		cluster.Must(t, err)
		c.env = append(c.env, variable+"="+port)
		return port
	}
	port("ATOLL_HTTP_PORT")
	c.proxy = "127.0.0.1:" + port("HAPROXY_PORT")
	c.westProxy = "127.0.0.1:" + port("WEST_HAPROXY_PORT")
	var dns strings.Builder
	dns.WriteString("services:\n")
	for _, service := range slices.Concat(nodeServices, westServices, []string{"haproxy", "data-4", "data-5", "data-6", "data-7"}) {
		fmt.Fprintf(&dns, "  %s: {dns: 127.0.0.1}\n", service)
	}
	cluster.Must(t, os.WriteFile(c.dns, []byte(dns.String()), 0o644))
	for i := 1; i <= 7; i++ {
		c.ports = append(c.ports, port(fmt.Sprintf("ATOLL_RESP_PORT_%d", i)))
		c.env = append(c.env, fmt.Sprintf("ATOLL_RESP_ADVERTISE_%d=127.0.0.1:%s", i, c.ports[i-1]))
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.compose("logs", "--no-color", "--tail=40"))
		}
		c.compose("--profile", "grow", "--profile", "groups", "--profile", "regions", "down", "-v", "--timeout", "1")
		_ = exec.Command("docker", "rmi", "-f", c.project+":haproxy").Run() // The image may not exist.
	})
	return c
}

// command prepares a program that runs in the project's directory.
func (c *composed) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	files := c.file
	if !filepath.IsAbs(files) { // A release's file lacks some of the services.
		files += string(os.PathListSeparator) + c.dns
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env = c.dir, append(slices.Clone(c.env), "COMPOSE_FILE="+files)
	cmd.WaitDelay = time.Second // A script's children may outlive it, and hold its output open.
	return cmd
}

// script runs one of the scripts in deploy/compose, and returns what it printed.
func (c *composed) script(name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Minute)
	defer cancel()
	out, err := c.command(ctx, "./"+name, args...).CombinedOutput()
	return string(out), err
}

// up runs the script up, and returns what it printed.
func (c *composed) up() string {
	c.t.Helper()
	out, err := c.script("up")
	if err != nil || !strings.Contains(out, "connect to "+c.proxy) {
		c.t.Fatalf("up: %v\n%s", err, out)
	}
	return out
}

// buildProxyImage makes HAProxy's image from this machine's program, as up does.
func (c *composed) buildProxyImage() {
	c.t.Helper()
	if out, err := c.command(c.t.Context(), "bash", "-c", `. ./functions.sh && haproxy_image "$HAPROXY_IMAGE"`).CombinedOutput(); err != nil {
		c.t.Fatalf("%v\n%s", err, out)
	}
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
	cmd := c.command(ctx, "docker-compose", args...)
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
	out, err := c.tryAtoll(args...)
	cluster.Must(c.t, err)
	return out
}

// tryAtoll runs an operator's command in meta-1, and returns its stdout.
func (c *composed) tryAtoll(args ...string) (string, error) {
	out, err := exec.CommandContext(c.t.Context(), "docker", append([]string{"exec", c.container("meta-1"), "/atoll"}, args...)...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("atoll %s: %w\n%s", strings.Join(args, " "), err, exit.Stderr)
	}
	return string(out), err
}

// status waits until the admin API describes the cluster.
func (c *composed) status() (s adminapi.Cluster) {
	c.t.Helper()
	c.until("the status is known", func() error {
		out, err := c.tryAtoll("status", "--output", "json")
		return errors.Join(err, json.Unmarshal([]byte(out), &struct {
			Cluster *adminapi.Cluster `json:"cluster"`
		}{&s}))
	})
	return s
}

func (c *composed) clusterID() string {
	c.t.Helper()
	id := c.status().ClusterID
	if id == "" {
		c.t.Fatal("the status has no cluster id")
	}
	return id
}

// settled waits until three data nodes are in sync, and three metadata nodes are live.
func (c *composed) settled() {
	c.t.Helper()
	c.serving(3)
	c.until("all nodes are back", func() error {
		var groups []adminapi.GroupStatus
		out, err := c.tryAtoll("group", "status", "--output", "json")
		if err := errors.Join(err, json.Unmarshal([]byte(out), &groups)); err != nil {
			return err
		}
		members := slices.DeleteFunc(groups[0].Members, func(m adminapi.GroupMember) bool { return !m.InSync || m.Restarted })
		voters := slices.DeleteFunc(c.status().Voters, func(v adminapi.Voter) bool { return v.Live == nil || !*v.Live })
		if len(members) != 3 || len(voters) != 3 || groups[0].Failover != adminapi.FailoverOn {
			return fmt.Errorf("members %+v, voters %+v", members, voters)
		}
		return nil
	})
}

// makeLead makes a data node the primary, or a metadata node the leader.
func (c *composed) makeLead(service string) {
	c.t.Helper()
	c.until(service+" leads", func() error {
		if strings.HasPrefix(service, "meta") {
			_, err := c.tryAtoll("meta", "transfer", service)
			return err
		}
		if _, err := c.tryAtoll("group", "set-primary", service); err != nil && !strings.Contains(err.Error(), "is the primary already") {
			return err
		}
		return nil
	})
	c.settled()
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
		out, err := c.tryAtoll("node", "list", "--output", "json")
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

// oneAddress returns a client of HAProxy's address, with the library's default retries.
func (c *composed) oneAddress(token string) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: c.proxy, Password: token})
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

// container returns the id of a service's container.
func (c *composed) container(service string) string {
	c.t.Helper()
	return strings.TrimSpace(cluster.MustDocker(c.t, "ps", "-aq", "--filter", "label=com.docker.compose.project="+c.project,
		"--filter", "label=com.docker.compose.service="+service, "--filter", "label=com.docker.compose.oneoff=False"))
}

// wipe kills a node, and starts it with an empty volume.
func (c *composed) wipe(service string) {
	c.t.Helper()
	cluster.MustDocker(c.t, "rm", "-f", c.container(service))
	cluster.MustDocker(c.t, "volume", "rm", c.project+"_"+service)
	c.compose("up", "-d", service)
}

func (c *composed) adminToken() string {
	c.t.Helper()
	file := filepath.Join(c.t.TempDir(), "admin-token")
	cluster.MustDocker(c.t, "cp", c.container("meta-1")+":/data/admin-token", file)
	return strings.TrimSpace(cluster.ReadText(file))
}

// bundle checks the debug bundle that a data container writes to stdout.
func (c *composed) bundle() {
	c.t.Helper()
	path := filepath.Join(c.t.TempDir(), "bundle.tar.gz")
	data := c.compose("exec", "-T", "-e", "ATOLL_TOKEN="+c.adminToken(), "data-1", "/atoll", "debug", "bundle", "-")
	if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
		c.t.Fatal(err)
	}
	files := cluster.ReadBundle(c.t, path)
	if files["errors.txt"] != "" || !strings.Contains(files["api/nodes.json"], "data-1") || !strings.Contains(files["info.txt"], "# Keyspace") {
		c.t.Errorf("the bundle of a data container lacks something: %s", files["errors.txt"])
	}
}

// create makes a namespace, and returns its token.
func (c *composed) create(name string, flags ...string) string {
	c.t.Helper()
	var created adminapi.CreatedNamespace
	if err := json.Unmarshal([]byte(c.atoll(append([]string{"ns", "create", name, "--output", "json"}, flags...)...)), &created); err != nil {
		c.t.Fatal(err)
	}
	// A release's file, which has an absolute path, doesn't set client-url.
	if got := created.Namespace.ClientURL; !filepath.IsAbs(c.file) && got != "redis://"+c.proxy {
		c.t.Errorf("tenants are told to connect to %q, and HAProxy is at %s", got, c.proxy)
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

// startComposed starts a new cluster with the manual's command.
func startComposed(t *testing.T) *composed {
	t.Helper()
	c := newComposed(t)
	c.buildProxyImage()
	c.began = time.Now()
	c.up()
	return c
}

// startByInvitation runs the first two commands with which the releases start their cluster, and returns the join token.
func (c *composed) startByInvitation() (token string) {
	c.t.Helper()
	c.compose("up", "-d", "meta-1")
	c.until("meta-1 invites", func() (err error) {
		token, err = c.tryAtoll("node", "invite", "-q", "--role", "server", "--uses", "6")
		return err
	})
	return token
}

// requireWrites checks that each of the data nodes returns all keys that a ledger has had acknowledged.
func (c *composed) requireWrites(token string, keys []string, nodes ...int) {
	c.t.Helper()
	c.t.Logf("%d writes were acknowledged", len(keys))
	for _, node := range nodes {
		client := c.client(node, token)
		c.until(fmt.Sprintf("data-%d has every acknowledged write", node), func() error {
			for batch := range slices.Chunk(keys, 1000) {
				if n, err := client.Exists(c.t.Context(), batch...).Result(); err != nil || int(n) != len(batch) {
					return fmt.Errorf("it has %d of the %d keys from %s on: %w", n, len(batch), batch[0], err)
				}
			}
			return nil
		})
	}
}
