package released

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// momentFile is a file in some archives, with a time to which their data can be restored.
const momentFile = "moment"

func recordMoment(t *testing.T, dir string) {
	t.Helper()
	at := cluster.MomentBetween().UTC().Format(time.RFC3339Nano)
	cluster.Must(t, os.WriteFile(filepath.Join(dir, momentFile), []byte(at), 0o600))
}

// restoreMoment restores what was called acme at the recorded moment into a new namespace.
func restoreMoment(p *cluster.Process, dir, into string) {
	p.T.Helper()
	mustRun(p, "ns", "restore", "acme", "--at", cluster.ReadText(filepath.Join(dir, momentFile)), "--into", into)
	p.CreateToken(into, secretOf(into))
}

// awaitScheduledSave waits for a node's first scheduled save, from which point-in-time restores begin.
func awaitScheduledSave(t *testing.T, p *cluster.Process) {
	t.Helper()
	cluster.WaitFor(t, func() bool {
		saves, err := filepath.Glob(filepath.Join(p.Dir, "data", "autosaves", "*", "*Z-*"))
		return err == nil && len(saves) > 0
	})
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // The restore window begins at a whole second.
}

// writePastUsage makes the data directory of a server with past usage, and with a name that two namespaces have had.
func writePastUsage(t *testing.T, _ release, old, out string) {
	dir := filepath.Join(out, "history")
	p := serverIn(t, old, filepath.Join(dir, "server"), "--node-id", "released")
	p.Restart()
	createNamespace(p, "former")
	p.MustCLI("ns", "rename", "former", "acme")
	mustDo(p, "former", "SET", "owner", "the former acme")
	awaitScheduledSave(t, p)
	recordMoment(t, dir)
	mustDo(p, "former", "SET", "owner", "after the moment")
	p.MustCLI("ns", "delete", "acme", "--now")

	createNamespace(p, "acme")
	mustDo(p, "acme", "SET", "owner", "the present acme")
	p.Reshard("acme", 2)
	mustDo(p, "acme", "MGET", "owner", "{owner}:missing", "{owner}:absent")
	cluster.WaitFor(t, func() bool {
		h, err := p.Admin().UsageHistory(t.Context(), "acme")
		return err == nil && slices.ContainsFunc(h.Points, func(p adminapi.HistoryPoint) bool { return p.Misses > 0 })
	})
	p.Stop()
}

// openPastUsage reads the recorded points and marks of past usage, and restores the namespace that had the name before.
func openPastUsage(t *testing.T, _ release, program, dir string) []string {
	p := serverIn(t, program, filepath.Join(dir, "server"))
	sound(p)
	recorded, err := time.Parse(time.RFC3339, cluster.ReadText(filepath.Join(dir, momentFile)))
	cluster.Must(t, err)
	shift := time.Since(recorded).Truncate(time.Hour) - 4*time.Hour
	shiftPastUsage(t, filepath.Join(p.Dir, "meta", "usage-history"), shift)
	p.Restart()

	admin := p.Admin()
	var lines []string
	for subject, read := range map[string]func(context.Context, string) (adminapi.History, error){
		"cluster": admin.ClusterHistory,
		"node": func(ctx context.Context, period string) (adminapi.History, error) {
			return admin.NodeHistory(ctx, "released", period)
		},
		"acme": func(ctx context.Context, period string) (adminapi.History, error) {
			return admin.NamespaceHistory(ctx, "acme", period)
		},
	} {
		for _, period := range []string{"24h", "30d"} {
			h, err := read(t.Context(), period)
			cluster.Must(t, err)
			for _, point := range h.Points {
				at := point.At.Add(-shift)
				if at.Before(recorded.Add(time.Hour)) { // Later points are from this run.
					lines = append(lines, fmt.Sprintf("history %s %s %d: %d hits, %d misses, %d keys, %d bytes in %d ms",
						subject, period, at.Unix(), point.Hits, point.Misses, point.Keys, point.Bytes, point.CoveredMs))
				}
			}
			for _, mark := range h.Marks {
				at := mark.At.Add(-shift)
				if at.Before(recorded.Add(time.Hour)) { // The audit log gives the marks again, without the shift.
					lines = append(lines, fmt.Sprintf("history %s %s %d: %s", subject, period, at.Unix(), mark.Kind))
				}
			}
		}
	}
	slices.Sort(lines)
	mustDo(p, "acme", "DBSIZE")
	restoreMoment(p, dir, "then")
	awaitValue(p, "then", "owner", "the former acme")
	return append(lines, keysIn(t, p, "acme", "then")...)
}

// shiftPastUsage changes the times in a metadata node's files of past usage, because the API shows only the last 30 days. The points
// stay as the release has encoded them.
func shiftPastUsage(t *testing.T, dir string, shift time.Duration) {
	t.Helper()
	for _, name := range cluster.FilesBelow(t, dir) {
		data, err := os.ReadFile(name)
		cluster.Must(t, err)
		var batch atollpb.UsageBatch
		cluster.Must(t, proto.Unmarshal(data[crc32.Size:], &batch))
		for _, frame := range batch.Frames {
			frame.AtMs += shift.Milliseconds()
			frame.UntilMs += shift.Milliseconds()
		}
		for _, mark := range batch.Marks {
			mark.AtMs += shift.Milliseconds()
		}
		data, err = proto.Marshal(&batch)
		cluster.Must(t, err)
		sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
		cluster.Must(t, os.WriteFile(name, append(sum, data...), 0o600))
	}
}
