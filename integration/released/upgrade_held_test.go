package released

import (
	"context"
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
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/testkit/programtest"
)

// TestUpgradeHeld follows the manual under writes: from a release to this program, back, forward again, and to the finish.
func TestUpgradeHeld(t *testing.T) {
	if !*upgrades {
		t.Skip("needs -upgrade: it builds the released program")
	}
	forEachWayBack(t, upgradeHeld)
}

func upgradeHeld(t *testing.T, r release) {
	old := r.build(t)
	shapes := map[string]string{"single": "server", "servers": "server server server", "separate": "meta meta meta data data data"}
	if r.format >= 5 {
		shapes["regions"] = "server server server meta@west data@west"
	}
	for name, kinds := range shapes {
		t.Run(name, func(t *testing.T) {
			h := startHeld(t, r, old, strings.Fields(kinds))
			meta, data := h.meta[0], h.data[0]
			stopAndCheckWrites := h.startWrites()
			destination := t.TempDir()
			meta.MustCLI("backup", "schedule", "--to", destination)
			meta.MustCLI("backup", "run")

			h.rollAll("")
			h.fill(r)
			requireHeld(meta, data, r.format)
			wantKeys := keysOf(t, r, data)
			wantMetadata := slices.DeleteFunc(metadataOf(t, r, meta), changesWithUse)
			if r.format < 5 {
				wantMetadata = slices.DeleteFunc(wantMetadata, isNewResponseField)
			}
			h.restoreWithRelease(destination, wantKeys)

			for _, program := range []string{old, ""} {
				h.rollAll(program)
				for _, p := range h.meta {
					requireLines(t, wantMetadata, metadataOf(t, r, p))
				}
				for _, p := range h.data {
					requireLines(t, wantKeys, keysOf(t, r, p))
				}
				meta.MustCLI("backup", "verify", "latest")
				meta.MustCLI("backup", "run")
			}
			requireHeld(meta, data, r.format)
			finishHeld(meta, data)
			stopAndCheckWrites()
		})
	}
}

// isNewResponseField reports whether a line of metadataOf has a field that the API of 0.3.0 doesn't show.
func isNewResponseField(line string) bool {
	return strings.Contains(line, "/tokens.tokens[") && strings.Contains(line, ".namespace_id = ")
}

// heldCluster is a cluster in which both programs always get holdVariable.
type heldCluster struct {
	*mixed
	release release
	old     string
	nodes   map[string]*cluster.Process
}

// startHeld starts a node of each kind. The kind of a standby ends with @ and its region.
func startHeld(t *testing.T, r release, old string, kinds []string) *heldCluster {
	h := &heldCluster{mixed: &mixed{t: t}, release: r, old: old, nodes: map[string]*cluster.Process{}}
	for i, node := range kinds {
		kind, region, isStandby := strings.Cut(node, "@")
		id := fmt.Sprint(kind, "-", i)
		p := cluster.NewProcess(t, kind, "--node-id", id, "--timeout-scale", "3")
		p.Program = old
		p.Env = []string{holdVariable}
		if isStandby {
			p.Args = append(p.Args, "--region", region)
		}
		if i > 0 {
			p.Args = append(p.Args, "--join", h.meta[0].ClusterAddr)
			p.TokenDir = h.meta[0].Dir
		}
		if kind == "data" {
			p.HTTPAddr = h.meta[0].HTTPAddr
		} else {
			h.meta = append(h.meta, p)
		}
		if kind != "meta" {
			h.data = append(h.data, p)
		}
		p.Restart()
		h.nodes[id] = p
	}
	nextNode(h.meta[0]) // It waits until the replicas are in sync.
	h.token = h.meta[0].CreateNamespace("tenant")
	h.meta[0].MustCLI("ns", "update", "tenant", "--durability", "replicated")
	return h
}

// rollAll restarts each node once with a program. Nothing but "upgrade next" waits for a restarted node.
func (h *heldCluster) rollAll(program string) {
	meta := h.meta[0]
	direction := fmt.Sprint("--back=", program == h.old)
	for turn := range len(h.nodes) {
		id := nextNode(meta, direction)
		p := h.nodes[id]
		if p == nil || p.Program == program {
			h.t.Fatalf("upgrade next %s names %q in turn %d", direction, id, turn)
		}
		if program != h.old || turn > 0 {
			requireRefusal(meta, "upgrade finish", 3, "can't be finished")
		}
		if len(h.nodes) > 1 {
			h.drain(meta, id)
		}
		if turn%2 == 0 {
			p.Kill() // The other program must replay the logs.
		} else {
			p.Stop()
		}
		verifyWithBoth(p, h.old)
		p.Program = program
		p.Start()
	}
	if id := nextNode(meta, direction); id != "" {
		h.t.Fatalf("upgrade next %s names %s again", direction, id)
	}
	h.check()
}

// verifyWithBoth requires that neither program finds an unknown file, or a row that it would have written differently.
func verifyWithBoth(p *cluster.Process, old string) {
	for _, program := range []string{old, programtest.Path(p.T)} {
		verify := exec.Command(program, "debug", "verify", "--data-dir", p.Dir)
		verify.Env = cluster.Environ()
		if out, err := verify.CombinedOutput(); err != nil {
			p.T.Errorf("%s debug verify, after the program %q: %v\n%s", program, p.Program, err, out)
		}
	}
}

// restoreWithRelease requires that the released program starts from this program's save, backup and Raft snapshot.
func (h *heldCluster) restoreWithRelease(destination string, wantKeys []string) {
	h.meta[0].MustCLI("backup", "run")
	for _, from := range []string{destination, cluster.Save(h.t, h.data[0])} {
		p := cluster.NewProcess(h.t, "server", "--from", from)
		p.Program = h.old
		p.Restart()
		requireLines(h.t, wantKeys, keysOf(h.t, h.release, p))
		p.Stop()
	}
	snapshot := filepath.Join(h.t.TempDir(), "snapshot")
	h.meta[0].MustCLI("meta", "backup", snapshot)
	// The restored node is never started, because it would contact the cluster's data nodes.
	restore := exec.Command(h.old, "meta", "restore", snapshot, "--node-id", "rebuilt", "--data-dir", h.t.TempDir(), "--floor", "100000")
	if h.release.format >= 5 {
		restore.Args = append(restore.Args, "--region", "default")
	}
	restore.Env = cluster.Environ()
	if out, err := restore.CombinedOutput(); err != nil {
		h.t.Errorf("meta restore: %v\n%s", err, out)
	}
}

// startWrites writes through all data nodes until the result is called, which requires every acknowledged write on each of them.
func (h *heldCluster) startWrites() (stopAndCheck func()) {
	var clients []*redis.Client
	for _, p := range h.data {
		clients = append(clients, p.Redis(h.token))
	}
	for _, command := range []string{
		"FT.CREATE live PREFIX 1 doc: SCHEMA title TEXT tag TAG n NUMERIC " +
			"v AS exact VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 v AS near VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
		"TS.CREATE samples RETENTION 100", "TS.CREATE sums", "TS.CREATERULE samples sums AGGREGATION sum 500",
	} {
		var args []any
		for word := range strings.FieldsSeq(command) {
			args = append(args, word)
		}
		cluster.Must(h.t, clients[0].Do(h.t.Context(), args...).Err())
	}
	ctx, cancel := context.WithCancel(h.t.Context())
	var acked []string
	var writer sync.WaitGroup
	h.t.Cleanup(writer.Wait)
	writer.Go(func() {
		for i := 1; retry.Sleep(ctx, 5*time.Millisecond); i++ {
			key := fmt.Sprint("write:", i)
			if writeDerivedRows(ctx, clients[i%len(clients)], key, i) == nil {
				acked = append(acked, key)
			}
		}
	})
	return func() {
		cancel()
		writer.Wait()
		h.t.Logf("%d transactions were acknowledged", len(acked))
		if len(acked) == 0 {
			h.t.Error("no write has succeeded")
		}
		for _, c := range clients {
			for keys := range slices.Chunk(acked, 1000) {
				cluster.WaitFor(h.t, func() bool { return c.Exists(h.t.Context(), keys...).Val() == int64(len(keys)) })
			}
		}
	}
}

// writeDerivedRows sets a new key, and changes values whose derived rows the other program has written. Only indexes since format
// version 5 read the fields __language and __score.
func writeDerivedRows(ctx context.Context, c *redis.Client, key string, i int) error {
	_, err := c.TxPipelined(ctx, func(tx redis.Pipeliner) error {
		tx.Set(ctx, key, i, 0)
		tx.HSet(ctx, fmt.Sprint("doc:", i%700), "title", fmt.Sprint("running 数据库 İzmir i\u0307zmir ", i), "tag", i%7, "n", i, "v", embedding(byte(i)),
			"__language", "chinese", "__score", 0.5)
		tx.Del(ctx, fmt.Sprint("doc:", i*13%2000))
		tx.Do(ctx, "TS.ADD", "samples", i, 1)
		tx.Do(ctx, "XADD", "events", "MAXLEN", "~", 200, "*", "n", i)
		tx.Eval(ctx, "return redis.call('INCR', KEYS[1])", []string{"counted"})
		tx.Set(ctx, fmt.Sprint("brief:", i), i, time.Second)
		return nil
	})
	return err
}
