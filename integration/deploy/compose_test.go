package deploy

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestComposeOneAddress writes through HAProxy while each container is killed, restarted and wiped in turn. No
// acknowledged write may be lost, and a restart may cause no error. The pauses are logged, for integration/speed/README.md.
func TestComposeOneAddress(t *testing.T) {
	began := time.Now()
	c := startComposed(t)
	token := c.create("acme", "--durability", "replicated")
	client := c.oneAddress(token)
	cluster.Must(t, client.Set(t.Context(), "first", "v", 0).Err())
	t.Logf("from up to the first write: %v, after %v for the images", time.Since(c.began), c.began.Sub(began))
	id := c.clusterID()

	proxy := strings.TrimSpace(cluster.MustDocker(t, "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", c.container("haproxy")))
	if info, err := client.ClientInfo(t.Context()).Result(); err != nil || strings.HasPrefix(info.Addr, proxy+":") {
		t.Errorf("the node sees HAProxy's address instead of the client's: %+v, %v", info, err)
	}
	if err := c.oneAddress("").Set(t.Context(), "k", "v", 0).Err(); err == nil || !strings.HasPrefix(err.Error(), "NOAUTH") {
		t.Errorf("without a token: %v", err)
	}

	admin, err := adminapi.NewClient(c.proxy, c.adminToken())
	cluster.Must(t, err)
	defer admin.Close()
	if page, err := cluster.HTTPGet(t.Context(), "http://"+c.proxy+"/sign-in"); err != nil || !strings.Contains(page, "<form") {
		t.Errorf("the console at the one address: %v\n%s", err, page)
	}

	l := startLedger(t, client)
	// Each data node is the primary when its turn comes, and each metadata node is the leader.
	each := func(fault string, cause func(service string)) (failures int) {
		for _, service := range nodeServices {
			c.makeLead(service)
			l.advance()
			l.reset()
			cause(service)
			c.settled()
			l.advance()
			pause, errs := l.reset()
			t.Logf("%s %s: longest pause %v, errors %v", fault, service, pause.Round(time.Millisecond), errs)
			failures += len(errs)
		}
		return failures
	}
	each("kill", func(service string) {
		cluster.MustDocker(t, "kill", c.container(service))
		l.advance()
		c.until("the admin API answers at the one address", func() error { _, err := admin.Nodes(t.Context()); return err })
		c.compose("start", service)
	})
	if failures := each("restart", func(service string) { c.compose("restart", service) }); failures > 0 {
		t.Errorf("planned restarts caused %d errors", failures)
	}
	each("wipe", c.wipe)
	c.requireWrites(token, l.stop(), 1, 2, 3)
	if now := c.clusterID(); now != id {
		t.Errorf("the cluster's id has changed from %s to %s", id, now)
	}
}

// TestComposeOfRelease starts the compose file of release 8e4d95e with that release's commands, and then today's file
// on the same volumes.
func TestComposeOfRelease(t *testing.T) {
	c := newComposed(t)
	old, err := exec.Command("git", "show", "8e4d95e:deploy/compose/docker-compose.yml").Output()
	cluster.Need(t, "released-program", err)
	file, join, today := filepath.Join(t.TempDir(), "docker-compose.yml"), t.TempDir(), c.file
	cluster.Must(t, os.WriteFile(file, old, 0o644))
	cluster.Must(t, os.Chmod(join, 0o755))
	c.file, c.env = file, append(c.env, "ATOLL_JOIN_DIR="+join)
	cluster.Must(t, os.WriteFile(filepath.Join(join, "token"), []byte(c.startByInvitation()), 0o644))
	c.compose("up", "-d")
	c.settled()
	id, token := c.clusterID(), c.create("acme", "--durability", "replicated")
	cluster.Must(t, c.client(1, token).Set(t.Context(), "k", "v", 0).Err())

	c.file = today
	c.buildProxyImage()
	c.up()
	c.settled()
	c.wipe("meta-1")
	c.until("meta-1 has an admin token again", func() error {
		_, err := c.tryAtoll("token", "recover")
		return err
	})
	c.wipe("data-1")
	c.settled()
	if got, err := c.oneAddress(token).Get(t.Context(), "k").Result(); err != nil || got != "v" || c.clusterID() != id {
		t.Errorf("got %q, %v, in cluster %s, which was %s", got, err, c.clusterID(), id)
	}
}

// TestCompose runs the compose cluster. A fourth data node must list all namespaces from its first answer. It starts
// the file with the commands of earlier releases, and no acknowledged write may be lost when all containers are recreated.
func TestCompose(t *testing.T) {
	c := newComposed(t)
	c.buildProxyImage()
	c.startByInvitation()
	c.compose("up", "-d")
	c.serving(3)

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
	c.bundle()
	c.up()

	// HAProxy doesn't know data-4, so while that is the primary, clients go to the other nodes.
	c.until("data-4 leads", func() error {
		_, err := c.tryAtoll("group", "set-primary", "data-4")
		return err
	})
	c.until("HAProxy knows no primary", func() error {
		if log := c.compose("logs", "--tail=3", "haproxy"); !strings.Contains(log, "Running on backup") {
			return fmt.Errorf("its log ends with %s", log)
		}
		return nil
	})
	cluster.Must(t, c.oneAddress(tokens["tenant-0"]).Set(ctx, "k", "v", 0).Err())

	c.atoll("ns", "update", "tenant-1", "--durability", "replicated") // a failover may lose async writes
	l := startLedger(t, c.client(2, tokens["tenant-1"]))
	l.advance()
	c.compose("--profile", "grow", "up", "-d", "--force-recreate") // as an image upgrade does
	l.advance()
	c.requireWrites(tokens["tenant-1"], l.stop(), 1, 2, 3, 4)

	c.compose("stop", "data-4")
	if c.up(); strings.TrimSpace(cluster.MustDocker(t, "inspect", "-f", "{{.State.Status}}", c.container("data-4"))) != "exited" {
		t.Error("up has started a node that was stopped")
	}
}

// TestComposeGroups adds the second group as docs/reference/deployment.md says, moves a namespace there under load, and kills that
// group's primary. No acknowledged write may be lost, and the nodes of both groups must serve the namespace.
func TestComposeGroups(t *testing.T) {
	c := startComposed(t)
	token := c.create("acme", "--durability", "replicated") // a failover may lose async writes
	c.compose("--profile", "groups", "up", "-d")
	c.serving(6)

	l := startLedger(t, c.oneAddress(token))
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
	l.advance()
	c.compose("start", group.Primary)
	c.serving(6)
	c.sentinel(token)
	c.requireWrites(token, l.stop(), 1, 2, 3, 5, 6, 7)
}
