package released

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Clusters of each released program, upgraded node by node under clients:
//
//	go test ./integration/released -run TestUpgrade -upgrade -v
var upgrades = flag.Bool("upgrade", false, "upgrade clusters of the released programs")

// mixed is a cluster whose nodes run either the released or the current program.
type mixed struct {
	t          *testing.T
	format     uint64 // format version of the released program
	meta, data []*cluster.Process
	made       int
	cancel     context.CancelFunc
	wg         sync.WaitGroup
	writers    []*cluster.Writer
	token      string
}

// newMixed starts a cluster of the released program, with writers on its data nodes.
func newMixed(t *testing.T, old string, format uint64) *mixed {
	t.Helper()
	m := &mixed{t: t, format: format}
	start := func(kind string, args ...string) *cluster.Process {
		p := cluster.NewProcess(t, kind, args...)
		p.Program = old
		if len(m.meta) > 0 {
			p.TokenDir = m.meta[0].Dir
		}
		if kind == "data" {
			p.HTTPAddr = m.meta[0].HTTPAddr
		}
		p.Start()
		p.WaitReady()
		return p
	}
	m.meta = append(m.meta, start("meta", "--node-id", "meta-0"))
	for i := 1; i < 3; i++ {
		m.meta = append(m.meta, start("meta", "--node-id", fmt.Sprint("meta-", i), "--join", m.meta[0].ClusterAddr))
	}
	for i := range 2 {
		m.data = append(m.data, start("data", "--node-id", fmt.Sprint("data-", i), "--join", m.meta[0].ClusterAddr))
	}
	m.token = m.meta[0].CreateNamespace("tenant")
	ctx, cancel := context.WithCancel(t.Context())
	m.cancel = cancel
	t.Cleanup(func() { cancel(); m.wg.Wait() })
	for i := range 2 {
		w := &cluster.Writer{Name: fmt.Sprint("w", i), Nodes: []*redis.Client{m.data[0].Redis(m.token), m.data[1].Redis(m.token)}}
		m.writers = append(m.writers, w)
		m.wg.Go(func() { w.Run(ctx) })
	}
	return m
}

// upgrade restarts a node with the current program, and checks that the cluster works.
func (m *mixed) upgrade(p *cluster.Process) {
	m.t.Helper()
	p.Stop()
	p.Program = ""
	p.Restart()
	m.check()
}

// create creates a namespace and waits until every data node has it. It retries while the metadata service elects a leader.
func (m *mixed) create(through *cluster.Process, name string) (created adminapi.CreatedNamespace) {
	m.t.Helper()
	through.RetryUntil("making a namespace", func(ctx context.Context) (err error) {
		created, err = through.Admin().CreateNamespace(ctx, adminapi.CreateNamespace{Name: name, Token: &adminapi.CreateToken{}},
			adminapi.WithIdempotencyKey("the-creation-of-"+name), adminapi.WaitApplied(10*time.Second))
		return errors.Join(err, m.lags(created.LaggingNodes))
	})
	return created
}

// lags returns an error if running data nodes haven't applied a change. The API doesn't wait for a node whose report is overdue, so callers
// retry.
func (m *mixed) lags(nodes []string) error {
	if len(m.data) > 0 && len(nodes) > 0 {
		return fmt.Errorf("nodes %v have not applied the change", nodes)
	}
	return nil
}

// check creates a namespace and revokes its token through every metadata node. Every data node must apply both changes and accept writes.
func (m *mixed) check() {
	m.t.Helper()
	for _, through := range m.meta {
		m.made++
		name := fmt.Sprint("made-", m.made)
		created := m.create(through, name)
		for i, d := range m.data {
			var err error
			cluster.WaitFor(m.t, func() bool { // a replica retries a restarted primary only a few times a second
				_, err = d.Do(m.t.Context(), created.Token.Secret, "SET", "k", i)
				return !betweenPrimaries(err)
			})
			if err != nil {
				m.t.Errorf("%s on data-%d: %v", name, i, err)
			}
		}
		through.RetryUntil("revoking a token", func(ctx context.Context) error {
			revoked, err := through.Admin().RevokeToken(ctx, name, created.Token.ID, adminapi.WithIdempotencyKey("the-revocation-in-"+name), adminapi.WaitApplied(10*time.Second))
			return errors.Join(err, m.lags(revoked.LaggingNodes))
		})
		for i, d := range m.data {
			if _, err := d.Do(m.t.Context(), created.Token.Secret, "GET", "k"); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
				m.t.Errorf("a revoked token of %s on data-%d: %v", name, i, err)
			}
		}
	}
	for _, w := range m.writers {
		before := w.AckedCount()
		cluster.WaitFor(m.t, func() bool { return w.AckedCount() > before+10 })
	}
}

// betweenPrimaries reports whether a write was refused because the primary is starting or moving. The released program doesn't hold such writes.
func betweenPrimaries(err error) bool {
	return err != nil && (strings.HasPrefix(err.Error(), "READONLY the primary can't be reached") || strings.HasPrefix(err.Error(), "TRYAGAIN"))
}

// waitsFor requires that the upgraded metadata node at names exactly the nodes in want as blocking the next format version. It also
// checks that features of later versions are refused.
func (m *mixed) waitsFor(at *cluster.Process, want ...string) {
	m.t.Helper()
	at.RetryUntil(fmt.Sprintf("waiting for %v", want), func(ctx context.Context) error {
		c, err := at.Admin().Cluster(ctx)
		var names []string
		for _, n := range c.WaitsFor {
			names = append(names, n.ID)
		}
		if err == nil && (!slices.Equal(names, want) || c.FormatVersion != m.format) {
			err = fmt.Errorf("format version %d, waiting for %v", c.FormatVersion, names)
		}
		return err
	})
	status := at.MustCLI("status")
	for _, id := range want {
		if !strings.Contains(status[strings.Index(status, "UPGRADE WAITS FOR"):], id) {
			m.t.Errorf("atoll status doesn't name %s:\n%s", id, status)
		}
	}
	if m.format < 5 {
		m.refusesUntilUpgraded(at, want, "ns update tenant --broadcast-events on")
	}
	if m.format < 4 {
		m.refusesUntilUpgraded(at, want, "ns move tenant --rate 1MiB")
		m.refusesShards(at, want)
	}
	if m.format < 3 {
		m.refusesFormat3(at, want)
	}
	if m.format > 1 {
		return
	}
	_, stderr, err := at.CLI("cluster", "update", "--require-token", "on")
	if exit := new(exec.ExitError); !errors.As(err, &exit) || exit.ExitCode() != 3 || !strings.Contains(stderr, "it waits for "+strings.Join(want, ", ")) {
		m.t.Errorf("what needs format version 2: %v, %q", err, stderr)
	}
	for i, d := range m.data {
		var err error
		cluster.WaitFor(m.t, func() bool {
			_, err = d.Do(m.t.Context(), m.token, "FUNCTION", "LOAD", functionsCode)
			return !betweenPrimaries(err)
		})
		if err == nil || !strings.Contains(err.Error(), "every node of the cluster runs this version") && !strings.HasPrefix(err.Error(), "ERR unknown command") {
			m.t.Errorf("functions that not all nodes know, on data-%d: %v", i, err)
		}
	}
}

// refusesUntilUpgraded requires that a command is refused while the upgrade waits for some nodes. at is an upgraded metadata node.
func (m *mixed) refusesUntilUpgraded(at *cluster.Process, waitsFor []string, command string) {
	m.t.Helper()
	_, stderr, err := at.CLI(strings.Fields(command)...)
	if err == nil || !strings.Contains(stderr, "it waits for "+strings.Join(waitsFor, ", ")) {
		m.t.Errorf("%s: %v, %q", command, err, stderr)
	}
}

// lead transfers the leadership of the metadata service to a node.
func (m *mixed) lead(id string) {
	m.t.Helper()
	p := m.meta[0]
	p.RetryUntil("led by "+id, func(ctx context.Context) error {
		c, err := p.Admin().Cluster(ctx)
		if err == nil && c.LeaderID != id {
			_, err = p.Admin().TransferLeadership(ctx, adminapi.Transfer{Target: id})
			err = errors.Join(err, fmt.Errorf("%s leads", c.LeaderID))
		}
		return err
	})
}

func awaitNewestFormat(meta *cluster.Process) {
	meta.T.Helper()
	meta.RetryUntil("at the latest format version", func(ctx context.Context) error {
		c, err := meta.Admin().Cluster(ctx)
		if err == nil && (c.FormatVersion != rpc.FormatNewest || len(c.WaitsFor) > 0) {
			err = fmt.Errorf("format version %d, waiting for %v", c.FormatVersion, c.WaitsFor)
		}
		return err
	})
}

// finish requires that the cluster reaches the latest format version, that every data node has every acknowledged write, and that nodes of
// the released program can no longer join.
func (m *mixed) finish(old string) {
	m.t.Helper()
	first := m.meta[0]
	awaitNewestFormat(first)
	m.check()
	m.data[0].RetryUntil("functions can be loaded", func(ctx context.Context) error {
		_, err := m.data[0].Do(ctx, m.token, "FUNCTION", "LOAD", "REPLACE", functionsCode)
		return err
	})
	for _, d := range m.data {
		d.RetryUntil("functions are there", func(ctx context.Context) error {
			_, err := d.Do(ctx, m.token, "FCALL", "writes", 1, "k", "v")
			return err
		})
	}
	m.offersFormat3()
	m.offersShards()
	first.MustCLI("cluster", "update", "--require-token", "on")
	for _, d := range m.data {
		if _, err := d.Do(m.t.Context(), "", "GET", "k"); err == nil || !strings.HasPrefix(err.Error(), "NOAUTH") {
			m.t.Errorf("without a token: %v", err)
		}
	}
	m.cancel()
	m.wg.Wait()
	for _, d := range m.data {
		c := d.Redis(m.token)
		for _, w := range m.writers {
			for keys := range slices.Chunk(w.Acked, 1000) {
				cluster.WaitFor(m.t, func() bool { return c.Exists(context.Background(), keys...).Val() == int64(len(keys)) })
			}
		}
	}
	refusal := fmt.Sprintf("reads format versions up to %d, and the cluster has version %d", m.format, rpc.FormatNewest)
	late := cluster.NewProcess(m.t, "data", "--join", first.ClusterAddr)
	late.Program = old
	late.Start()
	late.WaitFailure(refusal)
	voter := cluster.NewProcess(m.t, "meta", "--join", first.ClusterAddr)
	voter.Program = old
	voter.Start()
	voter.WaitLog(refusal)
}

func TestUpgrade(t *testing.T) {
	if !*upgrades {
		t.Skip("needs -upgrade: it takes some minutes")
	}
	forEachRelease(t, func(t *testing.T, r release) { upgradeFrom(t, r.build(t), r.format) })
}

func upgradeFrom(t *testing.T, old string, format uint64) {
	t.Run("metadata nodes first", func(t *testing.T) {
		t.Parallel()
		m := newMixed(t, old, format)
		m.check()
		m.upgrade(m.meta[0])
		m.upgrade(m.meta[1])
		m.lead("meta-1")
		m.waitsFor(m.meta[0], "meta-2", "data-0", "data-1")
		m.lead("meta-2") // still runs the released program
		m.meta[0].RetryUntil("naming the old leader", func(ctx context.Context) error {
			c, err := m.meta[0].Admin().Cluster(ctx)
			if err == nil && !slices.ContainsFunc(c.WaitsFor, func(n adminapi.BehindNode) bool { return n.ID == "meta-2" }) {
				err = fmt.Errorf("the upgrade waits for %v", c.WaitsFor)
			}
			return err
		})
		m.check()
		m.meta[2].Kill() // the log now has entries of both programs
		m.made++
		m.create(m.meta[0], "without-the-old-leader")
		m.meta[2].Restart() // rejoins as a follower
		m.check()
		m.upgrade(m.meta[2])
		m.waitsFor(m.meta[2], "data-0", "data-1")
		m.upgrade(m.data[1])
		m.meta[0].SwitchOverWithRetries("data-1")
		m.waitsFor(m.meta[1], "data-0")
		m.upgrade(m.data[0])
		m.finish(old)
	})
	t.Run("data nodes first", func(t *testing.T) {
		t.Parallel()
		m := newMixed(t, old, format)
		m.upgrade(m.data[0])
		m.meta[0].SwitchOverWithRetries("data-1")
		m.check()
		m.upgrade(m.data[1])
		for _, p := range m.meta {
			m.upgrade(p)
		}
		m.finish(old)
	})
	t.Run("snapshots", func(t *testing.T) { upgradeBySnapshots(t, old, format) })
}

// upgradeBySnapshots checks that each program can install the other's Raft snapshot. The cluster starts from a restored node, which has no
// earlier log and so must send a snapshot.
func upgradeBySnapshots(t *testing.T, old string, format uint64) {
	t.Parallel()
	server := cluster.NewProcess(t, "server", "--node-id", "lost")
	server.Program = old
	server.Start()
	server.WaitReady()
	server.CreateNamespace("tenant")
	backup := filepath.Join(t.TempDir(), "backup")
	server.MustCLI("meta", "backup", backup)
	server.Stop()

	first := cluster.NewProcess(t, "meta", "--node-id", "meta-0")
	if out, stderr, err := first.CLI("meta", "restore", backup, "--node-id", "meta-0", "--data-dir", first.Dir, "--cluster-addr", first.ClusterAddr, "--http-addr", first.HTTPAddr, "--floor", "1000"); err != nil {
		t.Fatalf("restore: %v\n%s%s", err, out, stderr)
	}
	first.Restart()
	m := &mixed{t: t, format: format, meta: []*cluster.Process{first}}
	join := func(program string) {
		t.Helper()
		id := fmt.Sprint("meta-", len(m.meta))
		p := cluster.NewProcess(t, "meta", "--node-id", id, "--join", first.ClusterAddr)
		p.Program, p.TokenDir = program, first.Dir
		p.Start()
		p.WaitReady()
		m.meta = append(m.meta, p)
		p.RetryUntil("knowing the tenant", func(ctx context.Context) error {
			_, err := p.Admin().Namespace(ctx, "tenant")
			return err
		})
		m.lead(id)
	}
	join(old) // installs the current program's snapshot
	join("")  // installs the released program's snapshot
	m.check()
	m.waitsFor(m.meta[2], "meta-1", "lost")
	m.upgrade(m.meta[1])
	m.waitsFor(m.meta[2], "lost")
}

const functionsCode = `#!lua name=lib
redis.register_function{function_name = 'reads', callback = function(keys) return redis.call('GET', keys[1]) end, flags = {'no-writes'}}
redis.register_function('writes', function(keys, args) return redis.call('SET', keys[1], args[1]) end)`
