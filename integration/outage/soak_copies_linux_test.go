package outage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/dataset"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const soakBackupsKept = 2

// soakExport is the live export of one tenant, which each cycle starts again.
type soakExport struct {
	tenant    *soakTenant
	source    string       // The address of a node that is not killed, in the other group.
	target    string       // The address of a redis-server.
	interrupt func() error // Ends the run that follows the tenant.
}

// prepareExports prepares an export from each group. That of group 2 meets kills of its primary. The primary of group 1 lives on, and
// shows what exports leak.
func (s *soak) prepareExports() {
	for _, rank := range []int{soakExportedRank1, soakExportedRank2} {
		tenant := s.tenants[rank]
		target, _ := cluster.StartRedis(s.t, "redis-server")
		s.exports = append(s.exports, &soakExport{tenant: tenant, source: s.otherGroup(tenant.group).active[1].RESPAddr, target: target})
	}
}

func (e *soakExport) args(more ...string) []string {
	return append([]string{"export", e.tenant.Name, "--to", "redis://" + e.target, "--resp-addr", e.source}, more...)
}

func (s *soak) startExports() {
	for _, e := range s.exports {
		s.startExport(e)
	}
}

func (s *soak) startExport(e *soakExport) {
	target := cluster.NewRedis(&redis.Options{Addr: e.target})
	defer target.Close()
	cluster.Must(s.t, target.FlushAll(s.t.Context()).Err())
	var output bytes.Buffer
	export := s.cli.Command(e.args()...)
	export.Stdout = &output
	export.Stderr = &output
	cluster.Must(s.t, export.Start())
	interrupt := sync.OnceValue(func() error {
		if err := errors.Join(export.Signal(os.Interrupt), export.Wait()); err != nil {
			return fmt.Errorf("the export of %s has ended with %w:\n%s", e.tenant.Name, err, cluster.Tail(output.String()))
		}
		return nil
	})
	e.interrupt = interrupt
	s.t.Cleanup(func() {
		if err := interrupt(); err != nil {
			s.t.Error(err)
		}
	})
	s.awaitExport(e)
}

// awaitExport waits until a new write has reached the target.
func (s *soak) awaitExport(e *soakExport) {
	tenant := e.tenant
	target := cluster.NewRedis(&redis.Options{Addr: e.target})
	defer target.Close()
	marker := time.Now().String()
	cluster.Must(s.t, workload.Within(soakWait, func() error {
		if target.Get(s.t.Context(), "{app}marker").Val() == marker {
			return nil
		}
		_, err := tenant.group.active[0].Do(s.t.Context(), tenant.Token, "SET", "{app}marker", marker)
		return errors.Join(fmt.Errorf("the export doesn't follow %s", tenant.Name), err)
	}))
}

// finishExport requires that the export has survived the cycle. It compares both sides while the finish keeps the tenant read-only.
func (s *soak) finishExport(e *soakExport) {
	tenant := e.tenant
	s.awaitExport(e)
	cluster.Must(s.t, e.interrupt())
	cluster.Must(s.t, s.command(e.args("--finish", "--verify")...))
	source := cluster.NewRedis(&redis.Options{Addr: tenant.group.active[0].RESPAddr, Password: tenant.Token, Protocol: 2, ReadTimeout: soakWait})
	defer source.Close()
	target := cluster.NewRedis(&redis.Options{Addr: e.target, Protocol: 2, ReadTimeout: soakWait})
	defer target.Close()
	want := dataset.Contents(s.t, source)
	got := dataset.Contents(s.t, target)
	dataset.WantContents(s.t, got, want)
	s.operate("ns", "read-only", tenant.Name, "off")
	s.logf("the export of %s has the same %d keys", tenant.Name, len(want))
}

type soakBackups struct {
	place string
	every time.Duration
	seen  map[uint32]map[string]bool // The names, by group.
}

// scheduleBackups chooses an interval that doesn't divide the cycle, so that the backups meet different events in each. A window has
// four or five of them, which are too short to move a median.
func (s *soak) scheduleBackups() {
	every := max(s.cycle*23/100, 71*time.Second).Round(time.Second)
	s.backups = soakBackups{place: s.t.TempDir(), every: every, seen: map[uint32]map[string]bool{}}
	for _, g := range s.groups {
		s.backups.seen[g.id] = map[string]bool{}
	}
	s.operate("backup", "schedule", "--to", s.backups.place, "--every", s.backups.every.String(),
		"--keep", strconv.Itoa(soakBackupsKept), "--keep-daily", "0", "--keep-weekly", "0")
}

// checkBackups requires that each group has a recent backup, and no more backups than the schedule retains. It verifies the newest
// ones, which were made under load.
func (s *soak) checkBackups() {
	for _, g := range s.groups {
		s.await("check the backups of group "+g.arg(), func(ctx context.Context, c *adminapi.Client) error {
			list, err := c.GroupBackups(g.id).List(ctx)
			if err != nil {
				return err
			}
			for _, backup := range list.Backups {
				s.backups.seen[g.id][backup.Name] = true
			}
			if len(list.Backups) == 0 || len(list.Backups) > soakBackupsKept || time.Since(list.Backups[0].MadeAt) > 2*s.backups.every {
				return fmt.Errorf("they are %+v", list)
			}
			return nil
		})
	}
	cluster.Must(s.t, s.command("backup", "verify"))
}

// soakDigests has a digest of each lasting key of a tenant's application.
type soakDigests map[string][sha256.Size]byte

func readSoakDigests(addr, token string) (soakDigests, error) {
	c, err := dialSoak(addr, token)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	listed, err := c.pipeline([]string{"KEYS", "{app}*"})
	if err != nil {
		return nil, err
	}
	var commands [][]string
	for _, key := range listed[0].List {
		commands = append(commands, []string{"DUMP", key.Text})
	}
	dumps, err := c.pipeline(commands...)
	digests := soakDigests{}
	for i, dump := range dumps {
		digests[commands[i][1]] = sha256.Sum256([]byte(dump.Text))
	}
	return digests, err
}

// compareDigests returns an error unless an endpoint has the given keys of the tenant's application.
func (t *soakTenant) compareDigests(e workload.Endpoint, want soakDigests) error {
	got, err := readSoakDigests(e.Addr, t.Token)
	if err != nil {
		return fmt.Errorf("read %s via %v: %w", t.Name, e, err)
	}
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(got)), maps.Keys(want)) {
		if got[key] != want[key] {
			return fmt.Errorf("%s of %s differs between the primary and %v", key, t.Name, e)
		}
	}
	return nil
}

// countKeys returns the number of the tenant's keys on a node, in all databases. It returns an error while a key that must expire is
// still visible or stored. Such keys are too small to show in the disk use.
func (t *soakTenant) countKeys(e workload.Endpoint) (total int, _ error) {
	c, err := dialSoak(e.Addr, t.Token)
	if err != nil {
		return 0, fmt.Errorf("connect to %s via %v: %w", t.Name, e, err)
	}
	defer c.Close()
	replies, err := c.pipeline([]string{"KEYS", "{session}*"}, []string{"KEYS", "*"}, []string{"DBSIZE"}, []string{"INFO", "keyspace"})
	if err != nil {
		return 0, fmt.Errorf("count the keys of %s via %v: %w", t.Name, e, err)
	}
	sessions, visible, stored := len(replies[0].List), len(replies[1].List), replies[2].Text
	if sessions > 0 || stored != strconv.Itoa(visible) {
		return 0, fmt.Errorf("on %v, %s has %d sessions, %d visible keys and a DBSIZE of %s", e, t.Name, sessions, visible, stored)
	}
	for line := range strings.Lines(replies[3].Text) {
		var db, keys int
		if _, err := fmt.Sscanf(line, "db%d:keys=%d", &db, &keys); err == nil {
			total += keys
		}
	}
	return total, nil
}

// checkStoredKeys waits until each node has deleted the expired keys, and the copies of the tenants that have moved away.
func (s *soak) checkStoredKeys() {
	for _, g := range s.groups {
		for _, n := range g.members() {
			var tenantsKeys atomic.Int64
			cluster.Must(s.t, s.forEachTenant(func(_ int, tenant *soakTenant) error {
				if tenant.group != g {
					return nil
				}
				return workload.Within(soakWait, func() error {
					keys, err := tenant.countKeys(workload.Endpoint{Node: n.id, Addr: n.RESPAddr})
					tenantsKeys.Add(int64(keys))
					return err
				})
			}))
			cluster.Must(s.t, workload.Within(soakWait, func() error {
				metrics, err := n.scrape(s.t.Context())
				if stored := int64(metrics["atoll_store_keys"]); err == nil && stored != tenantsKeys.Load() {
					return fmt.Errorf("%s stores %d keys, and its tenants have %d", n.id, stored, tenantsKeys.Load())
				}
				return err
			}))
		}
	}
	s.logf("no expired keys and no copies of moved tenants are left")
}

// checkCopies compares the applications' keys on all replicas and standbys with the primary's, and returns those by the tenant's rank.
func (s *soak) checkCopies() []soakDigests {
	s.throttle("none")
	digests := make([]soakDigests, len(s.tenants))
	cluster.Must(s.t, s.forEachTenant(func(rank int, tenant *soakTenant) error {
		return workload.Within(soakWait, func() (err error) {
			copies := tenant.copies()
			digests[rank], err = readSoakDigests(copies[0].Addr, tenant.Token)
			if err == nil && len(digests[rank]) < tenant.slots {
				err = fmt.Errorf("%s has only %d keys", tenant.Name, len(digests[rank]))
			}
			for _, e := range copies[1:] {
				err = errors.Join(err, tenant.compareDigests(e, digests[rank]))
			}
			return err
		})
	}))
	for _, n := range s.nodes {
		for _, name := range n.LogFiles {
			if strings.Contains(cluster.ReadText(name), replication.DiffersMessage) {
				s.t.Errorf("%s has logged %q", n.id, replication.DiffersMessage)
			}
		}
	}
	s.logf("compared the copies")
	return digests
}

// makeLastBackup requires that retention has pruned scheduled backups. It then makes and verifies a backup of the final data.
func (s *soak) makeLastBackup() {
	for _, g := range s.groups {
		count := len(s.backups.seen[g.id])
		s.logf("saw %d scheduled backups of group %d", count, g.id)
		if count <= soakBackupsKept {
			s.t.Errorf("group %d has had too few backups for one to be pruned", g.id)
		}
	}
	s.operate("backup", "run")
	cluster.Must(s.t, s.command("backup", "verify"))
	s.logf("verified the last backup")
}

// checkStatusAndStop waits for a healthy status, because a refusal by a limit is reported for a minute. It then verifies every directory.
func (s *soak) checkStatusAndStop() {
	err := workload.Within(soakWait, func() error {
		stdout, stderr, err := s.cli.CLI("status", "--check")
		if err != nil {
			return fmt.Errorf("status is not healthy: %w\n%s%s", err, stdout, stderr)
		}
		return nil
	})
	if err != nil {
		s.t.Error(err)
	}
	for _, n := range s.nodes {
		n.Kill()
	}
	for _, n := range s.nodes {
		cluster.KillAndVerify(n.Process)
	}
	s.logf("checked the status and the data directories")
}

// checkRestore compares every tenant in a new cluster from the last backup.
func (s *soak) checkRestore(digests []soakDigests) {
	first := cluster.StartServer(s.t, "--from", s.backups.place)
	second := first.StartDataNode("--from", s.backups.place)
	second.WaitReady()
	restored := []workload.Endpoint{{Node: "the restored group 1", Addr: first.RESPAddr}, {Node: "the restored group 2", Addr: second.RESPAddr}}
	cluster.Must(s.t, s.forEachTenant(func(rank int, tenant *soakTenant) error {
		e := restored[tenant.group.id-1]
		if found := tenant.CheckUnchanged("the restore", []workload.Endpoint{e}, soakWait); len(found) > 0 {
			return errors.New(found[0].Text)
		}
		return tenant.compareDigests(e, digests[rank])
	}))
	s.logf("the restored cluster has the same data")
}
