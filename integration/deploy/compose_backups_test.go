package deploy

import (
	"crypto/rand"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// TestComposeRestore deletes all volumes, and restores the cluster from the encrypted backups that up has scheduled. Data
// created after the backup must come back too.
func TestComposeRestore(t *testing.T) {
	c := newComposed(t)
	c.buildProxyImage()
	key := c.writeBackupKey()
	c.up()
	if strings.Contains(cluster.MustDocker(t, "inspect", c.container("data-1")), key) {
		t.Error("docker inspect shows the backup key")
	}
	const place = "/backups/1"
	c.runBackup()
	late := c.create("late")
	cluster.Must(t, c.client(1, late).Set(t.Context(), "k", "v", 0).Err())
	c.awaitArchived(place)
	if out, err := c.script("restore", place); err == nil || !strings.Contains(out, "already holds a node's data") {
		t.Fatalf("a restore over the running cluster: %v\n%s", err, out)
	}
	c.compose("down", "-v", "--timeout", "1")
	c.checkHostBackups("1")

	if out, err := c.script("restore", place); err != nil || !strings.Contains(out, "no backup schedule") {
		t.Fatalf("%v\n%s", err, out)
	}
	for node := 1; node <= 3; node++ {
		if got, err := c.client(node, late).Get(t.Context(), "k").Result(); err != nil || got != "v" {
			t.Errorf("data-%d has %q, %v", node, got, err)
		}
	}
	for range 2 { // The second run must keep the schedule.
		if c.up(); !strings.Contains(c.atoll("backup", "schedule"), "/backups/2") {
			t.Errorf("the restored cluster's schedule is %s", c.atoll("backup", "schedule"))
		}
	}
}

// TestComposeBackupVolume has a cluster with a key in its environment and backups in the volume, as an earlier up left it.
// Both must keep working, with warnings.
func TestComposeBackupVolume(t *testing.T) {
	c := newComposed(t)
	c.buildProxyImage()
	c.env = append(c.env, "ATOLL_BACKUP_KEY="+c.writeBackupKey())
	if out, err := c.script("up"); err == nil || !strings.Contains(out, "ATOLL_BACKUP_KEY would override") {
		t.Fatalf("with a key in both places: %v\n%s", err, out)
	}
	cluster.Must(t, os.Remove(filepath.Join(c.dir, "keys", "backup-key")))
	c.compose("up", "-d")
	c.settled()
	const place = "/var/backups"
	c.atoll("backup", "schedule", "--to", place)
	if out := c.up(); !strings.Contains(out, "down -v` deletes") || !strings.Contains(out, "docker inspect shows ATOLL_BACKUP_KEY") {
		t.Errorf("up doesn't warn:\n%s", out)
	}
	token := c.create("acme")
	cluster.Must(t, c.client(1, token).Set(t.Context(), "k", "v", 0).Err())
	c.runBackup()
	c.awaitArchived(place)
	c.compose("down", "--timeout", "1")
	for _, service := range nodeServices {
		cluster.MustDocker(t, "volume", "rm", c.project+"_"+service)
	}

	if out, err := c.script("restore", place); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if got, err := c.client(1, token).Get(t.Context(), "k").Result(); err != nil || got != "v" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestComposeChecksPorts(t *testing.T) {
	c := newComposed(t)
	c.buildProxyImage()
	taken, err := net.Listen("tcp", "127.0.0.1:"+c.ports[0])
	cluster.Must(t, err)
	defer taken.Close()
	for _, args := range [][]string{{"up"}, {"restore", "/backups/1"}} {
		out, err := c.script(args[0], args[1:]...)
		if err == nil || strings.Count(out, "is in use") != 1 || !strings.Contains(out, "port "+c.ports[0]+" of data-1") || !strings.Contains(out, "ATOLL_RESP_PORT_1") {
			t.Errorf("%s: %v\n%s", args[0], err, out)
		}
		if containers := strings.TrimSpace(c.compose("ps", "-a", "-q")); containers != "" {
			t.Fatalf("%s has created containers: %s", args[0], containers)
		}
	}
}

// writeBackupKey writes a new key to keys/backup-key, and returns it.
func (c *composed) writeBackupKey() string {
	c.t.Helper()
	key := strings.TrimSpace(cluster.MustDocker(c.t, "run", "--rm", "--network=none", c.project+":test", "backup", "key"))
	key = key[strings.Index(key, "AGE-SECRET-KEY"):]
	key, _, _ = strings.Cut(key, "\n")
	cluster.Must(c.t, os.WriteFile(filepath.Join(c.dir, "keys", "backup-key"), []byte(key+"\n"), 0o600))
	return key
}

func (c *composed) runBackup() {
	c.t.Helper()
	c.until("a backup is made", func() error {
		_, err := c.tryAtoll("backup", "run") // It is refused while the schedule's first backup runs.
		return err
	})
}

// awaitArchived waits until the present moment can be restored from a place.
func (c *composed) awaitArchived(place string) {
	c.t.Helper()
	at := cluster.MomentBetween().Format(time.RFC3339Nano)
	c.until("the point in time is archived", func() error {
		_, err := cluster.Docker(c.t, "exec", c.container("data-1"), "/atoll", "backup", "fetch", place, "/tmp/"+rand.Text(), "--at", at)
		return err
	})
}

// checkHostBackups checks that a directory below ./backups has encrypted backups, which this user's group can read and
// others can't.
func (c *composed) checkHostBackups(name string) {
	c.t.Helper()
	dir := filepath.Join(c.dir, "backups", name)
	if manifests, _ := filepath.Glob(dir + "/backups/*.age"); len(manifests) == 0 {
		c.t.Errorf("%s has no encrypted backup", dir)
	}
	cluster.Must(c.t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && (info.Mode()&0o047 != 0o040 || int(info.Sys().(*syscall.Stat_t).Gid) != os.Getgid()) {
			c.t.Errorf("%s has the mode %v and the group %d", path, info.Mode(), info.Sys().(*syscall.Stat_t).Gid)
		}
		return err
	}))
}
