package recovery

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// backedUpGroups is a cluster of two groups, with one node each, that is backed up to a directory. The namespace "one"
// is in group 1, "two" is in group 2, and "mover" starts in group 1. The key "k" of each holds the namespace's name.
type backedUpGroups struct {
	t      *testing.T
	meta   *cluster.Process
	nodes  [2]*cluster.Process
	place  string
	tokens map[string]string
}

func startBackedUpGroups(t *testing.T) *backedUpGroups {
	first := cluster.StartGroup(t, 0)
	c := &backedUpGroups{t: t, meta: first.Meta, place: t.TempDir()}
	c.nodes[0] = first.Join("--backup-log-every", "1s")
	second := c.meta.AddGroup(t, 0, nil)
	c.nodes[1] = second.Join("--backup-log-every", "1s")
	c.meta.AddGroup(t, 0, nil) // A group without nodes has nothing to back up.
	c.tokens = map[string]string{"one": first.CreateNamespace("one"), "two": second.CreateNamespace("two"), "mover": first.CreateNamespace("mover")}
	c.set(c.nodes[0], "one", "one")
	c.set(c.nodes[1], "two", "two")
	c.set(c.nodes[0], "mover", "mover")
	c.meta.MustCLI("backup", "schedule", "--to", c.place, "--every", "24h")
	return c
}

func (c *backedUpGroups) set(p *cluster.Process, namespace, value string) {
	c.t.Helper()
	_, err := p.Do(c.t.Context(), c.tokens[namespace], "SET", "k", value)
	cluster.Must(c.t, err)
}

// serves waits until a node serves a namespace, and then checks the first value that it returns.
func (c *backedUpGroups) serves(p *cluster.Process, namespace, want string) {
	c.t.Helper()
	var got any
	p.RetryUntil("serving "+namespace, func(ctx context.Context) (err error) {
		got, err = p.Do(ctx, c.tokens[namespace], "MGET", "k")
		return err
	})
	if fmt.Sprint(got) != "["+want+"]" {
		c.t.Errorf("namespace %s has %v, want %s", namespace, got, want)
	}
}

// refuses checks that a node doesn't answer a namespace's command. The node may hold the command for a while.
func (c *backedUpGroups) refuses(p *cluster.Process, namespace string) {
	c.t.Helper()
	client := p.Redis(c.tokens[namespace], func(o *redis.Options) { o.ReadTimeout, o.MaxRetries = 500*time.Millisecond, -1 })
	if got, err := client.MGet(c.t.Context(), "k").Result(); err == nil {
		c.t.Errorf("namespace %s is served, with %v", namespace, got)
	}
}

func (c *backedUpGroups) killAll() {
	for _, p := range append(c.nodes[:], c.meta) {
		p.Kill()
	}
}

// copies runs a restore or a clone into a new namespace, and checks its group and data.
func (c *backedUpGroups) copies(group uint32, want string, args ...string) {
	c.t.Helper()
	var out struct {
		adminapi.Restore
		Token adminapi.CreatedToken `json:"token"`
	}
	cluster.Must(c.t, json.Unmarshal([]byte(c.meta.MustCLI(append(args, "--output", "json")...)), &out))
	if n, err := c.meta.Admin().Namespace(c.t.Context(), out.Into); err != nil || n.Group != group {
		c.t.Fatalf("%v has made %+v, %v", args, n, err)
	}
	c.tokens[out.Into] = out.Token.Secret
	c.serves(c.nodes[group-1], out.Into, want)
}

// awaitArchives waits until that many groups have archived everything so far.
func awaitArchives(meta *cluster.Process, groups int) {
	meta.T.Helper()
	admin := meta.Admin()
	for range 2 { // An upload that ends after the first moment may have begun before it.
		now := time.Now()
		meta.RetryUntil("archiving the logs", func(ctx context.Context) error {
			all, err := admin.Backups(ctx)
			behind := func(s adminapi.BackupState) bool { return !s.LogAt.After(now) }
			if err == nil && (len(all.Groups) != groups || slices.ContainsFunc(all.Groups, behind)) {
				err = fmt.Errorf("the groups are %+v", all.Groups)
			}
			return err
		})
	}
}

// archivedBy returns a copy of the destination, once that many groups have archived everything so far.
func (c *backedUpGroups) archivedBy(groups int) (dir string) {
	c.t.Helper()
	awaitArchives(c.meta, groups)
	c.meta.RetryUntil("copying the destination", func(context.Context) error { // A temporary file may vanish during the copy.
		dir = c.t.TempDir()
		return os.CopyFS(dir, os.DirFS(c.place))
	})
	return dir
}

// restoreFirstGroup starts a new cluster from a destination, which serves group 1 and not yet group 2.
func (c *backedUpGroups) restoreFirstGroup(place string) *cluster.Process {
	p := cluster.StartServer(c.t, "--from", place)
	c.serves(p, "one", "one")
	c.refuses(p, "two")
	p.WaitLog("namespace=two group=2")
	return p
}

// One schedule backs up two groups, and the cluster comes back from these backups.
func TestBackupsOfGroups(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startBackedUpGroups(t)
		for _, verb := range []string{"run", "show", "verify"} {
			var list struct {
				Group  uint32
				Others []struct{ Group uint32 } `json:"other_groups"`
			}
			cluster.Must(t, json.Unmarshal([]byte(c.meta.MustCLI("backup", verb, "--output", "json")), &list))
			if fmt.Sprint(list) != "{1 [{2}]}" {
				t.Errorf("backup %s has covered the groups %v", verb, list)
			}
		}
		second, err := c.meta.Admin().GroupBackups(2).Show(t.Context(), "latest")
		cluster.Must(t, err)
		c.meta.MustCLI("backup", "verify", second.Name)
		c.meta.CommandFails("group 3", "backup", "run", "--group", "3")
		c.copies(2, "two", "ns", "clone", "two", "clone")
		c.set(c.nodes[1], "two", "after the backup")
		place := c.archivedBy(2)
		c.tokens["late"] = c.meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "late", Group: 2})
		c.set(c.nodes[1], "late", "late")
		later := c.archivedBy(2)

		c.nodes[1].Kill()
		if made := c.meta.CommandFails("group 2", "backup", "run"); !strings.Contains(made, "made by") {
			t.Errorf("group 1 wasn't backed up while group 2 was down: %s", made)
		}
		c.meta.CommandFails("group 2", "backup", "list")
		c.meta.MustCLI("backup", "list", "--group", "1")
		c.copies(1, "one", "ns", "clone", "one", "clone-of-one")
		c.killAll()

		c.meta.CommandFails("so they are empty: late", "backup", "fetch", c.mixed(later, place), t.TempDir(), "--group", "2")
		p := c.restoreFirstGroup(place)
		p.StartDataNode("--group", "2").WaitFailure("is waiting for its restored data")
		p.StartDataNode("--group", "2", "--from", later).WaitFailure("--from-at")
		p.StartDataNode("--group", "3", "--from", filepath.Join(place, "groups", "2")).WaitFailure("no backup")
		node := p.StartDataNode("--group", "2", "--from", place)
		c.serves(node, "two", "after the backup")
		node.Kill()
		node.Restart()
		c.serves(node, "clone", "two")
		c.serves(p.StartDataNode("--group", "2"), "two", "after the backup")

		alone := cluster.StartServer(t, "--from", filepath.Join(place, "groups", "2"))
		c.serves(alone, "two", "after the backup")
		c.refuses(alone, "one")
		alone.WaitLog("namespace=one group=1")
	})
}

// Only group 1 goes on making backups. Each group's metrics show its own ages, and the cluster's those of group 2. A group
// without nodes has none.
func TestBackupMetricsOfGroups(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		metrics := porttest.Addr(t)
		s := cluster.StartServer(t, "--metrics-addr", metrics, "--backup-log-every", "1s")
		second := s.AddGroup(t, 1, nil)
		s.AddGroup(t, 0, nil)
		s.MustCLI("backup", "schedule", "--to", t.TempDir(), "--every", "24h")
		second.Nodes[0].Kill()
		time.Sleep(5 * time.Second)
		s.MustCLI("backup", "run", "--group", "1")
		time.Sleep(3 * time.Second) // The node reports the backup meanwhile.
		text, err := cluster.HTTPGet(t.Context(), "http://"+metrics+"/metrics")
		cluster.Must(t, err)
		for _, name := range []string{"backup_age_seconds", "backup_log_age_seconds"} {
			sample := regexp.MustCompile(`(?m)^atoll_(?:group_)?` + name + `(?:\{group="(\d+)"\})? (\S+)$`)
			ages := map[string]float64{} // By group, and "" for the cluster.
			for _, m := range sample.FindAllStringSubmatch(text, -1) {
				ages[m[1]], _ = strconv.ParseFloat(m[2], 64)
			}
			if len(ages) != 3 || ages["2"] < ages["1"]+1 || ages[""] != ages["2"] {
				t.Errorf("the values of %s are %v", name, ages)
			}
		}
	})
}
