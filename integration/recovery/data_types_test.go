package recovery

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/dataset"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/redis/keytype/keytypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestEveryType takes a small and a large value of each row in the table of types through everything that handles keys
// of any type. It fails for a type without a sample.
func TestEveryType(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		w := &typeWalk{samples: keytypetest.Samples(t), want: map[string]string{}}
		w.recoveryCluster = startRecoveryCluster(t, 1, 1)
		client := w.client("acme")
		w.write(client)
		distinct := map[string]bool{}
		for _, s := range w.samples {
			w.want[s.Key] = w.read(client, s, s.Key)
			if distinct[w.want[s.Key]] = true; len(distinct) != len(w.want) {
				t.Fatalf("the reads of %s don't tell the large value from the small one", s.Key)
			}
		}
		for _, s := range w.samples {
			w.browse(s)
			w.copyAndRename(client, s)
			w.dumpAndRestore(client, s)
		}
		_, err := w.meta.Admin().Keys(t.Context(), "acme", adminapi.KeyQuery{Type: "nosuch"})
		cluster.WantProblem(t, err, adminapi.CodeInvalid, "query.type")
		w.expire()
		w.evict()
		w.export()
		w.restore()
		w.move()
		w.expectAll("a move", "acme")
		for _, g := range w.groups {
			g.Nodes[0].Kill()
			if found := g.Nodes[0].VerifyDataDir().Findings; len(found) > 0 {
				t.Errorf("the store of group %d: %+v", g.ID, found)
			}
		}
	})
}

// typeWalk is a cluster whose namespace acme has the samples.
type typeWalk struct {
	*recoveryCluster
	samples []keytypetest.Sample
	want    map[string]string // What read returns for each sample, by its key.
}

// sampleExpiry is the expiry of all samples, in Unix milliseconds.
const sampleExpiry = "7258118400123"

func (w *typeWalk) write(c *redis.Client) {
	for _, s := range w.samples {
		dataset.Apply(w.T, c, append(s.WriteCommands(s.Key), []string{"PEXPIREAT", s.Key, sampleExpiry}))
	}
}

// read returns the type, expiry and content of a sample's value at key.
func (w *typeWalk) read(c *redis.Client, s keytypetest.Sample, key string) string {
	w.Helper()
	var text strings.Builder
	for _, command := range append([][]string{{"TYPE", key}, {"PEXPIRETIME", key}}, s.ReadCommands(key)...) {
		var args []any
		for _, word := range command {
			args = append(args, word)
		}
		reply, err := c.Do(w.Context(), args...).Result()
		if err != nil {
			w.Fatalf("%.100q: %v", command, err)
		}
		fmt.Fprintln(&text, reply)
	}
	return text.String()
}

func (w *typeWalk) expect(step string, c *redis.Client, s keytypetest.Sample, key string) {
	w.Helper()
	if got := w.read(c, s, key); got != w.want[s.Key] {
		w.Errorf("after %s, %s is\n%.300s\nwant\n%.300s", step, s.Key, got, w.want[s.Key])
	}
}

func (w *typeWalk) expectAll(step, namespace string) {
	w.Helper()
	client := w.client(namespace)
	for _, s := range w.samples {
		w.expect(step, client, s, s.Key)
	}
}

func (w *typeWalk) browse(s keytypetest.Sample) {
	info, api := s.Type.Info(), w.meta.Admin()
	if keys, _ := cluster.BrowseKeys(w.T, api, "acme", adminapi.KeyQuery{Prefix: s.Key, Type: info.APIName}); len(keys) != 1 || keys[0].Type != info.APIName {
		w.Errorf("the API lists %s as %+v", s.Key, keys)
	}
	if text, entries, _ := cluster.BrowseValue(w.T, api, "acme", s.Key); (text == "") == (len(info.Columns) == 0) || (len(entries) == 0) != (len(info.Columns) == 0) {
		w.Errorf("the API shows %s as %d bytes of text and %d entries", s.Key, len(text), len(entries))
	}
}

// copyAndRename also uses a long key, under which byte arrays are split differently. It leaves the copy in the store,
// for the final check of its rows.
func (w *typeWalk) copyAndRename(c *redis.Client, s keytypetest.Sample) {
	copied, long := "copy-"+s.Key, strings.Repeat("k", 5000)+s.Key
	dataset.Apply(w.T, c, [][]string{{"COPY", s.Key, copied}})
	w.expect("COPY", c, s, copied)
	dataset.Apply(w.T, c, [][]string{{"RENAME", copied, long}})
	w.expect("RENAME", c, s, long)
}

// dumpAndRestore restores a sample's dump with one command, and in parts as an import does with a large value.
func (w *typeWalk) dumpAndRestore(c *redis.Client, s keytypetest.Sample) {
	payload, err := c.Dump(w.Context(), s.Key).Result()
	cluster.Must(w.T, err)
	restored, split := "restored-"+s.Key, "split-"+s.Key
	dataset.Apply(w.T, c, [][]string{{"RESTORE", restored, sampleExpiry, payload, "ABSTTL"}})
	w.expect("DUMP and RESTORE", c, s, restored)

	dump, err := datatype.OpenDump([]byte(payload))
	cluster.Must(w.T, err)
	if preview, err := dump.Preview(50); err != nil || preview == "" || dump.Type() != s.Type || dump.StoredBytes() == 0 || dump.NeedsSplit() {
		w.Errorf("the dump of %s has the type %d, %d bytes and the preview %q (%v); large: %t", s.Key, dump.Type(), dump.StoredBytes(), preview, err, dump.NeedsSplit())
	}
	var commands [][]string
	cluster.Must(w.T, dump.Split([]byte(split), 0, func(form byte, body []byte) error {
		head := append(append([]byte{form}, body...), rdb.Version, 0)
		commands = append(commands, []string{"RESTORE", split, "0", string(datatype.AppendDumpSum(head, head))})
		return nil
	}, func(args [][]byte) error {
		var command []string
		for _, arg := range args {
			command = append(command, string(arg))
		}
		commands = append(commands, command)
		return nil
	}))
	dataset.Apply(w.T, c, append(commands, []string{"PEXPIREAT", split, sampleExpiry}))
	w.expect("a split of its dump", c, s, split)
}

// awaitEmpty waits until a namespace has no keys, and none of its quota is used.
func (w *typeWalk) awaitEmpty(step string, c *redis.Client) {
	w.meta.RetryUntil("empty after "+step, func(context.Context) error {
		if keys, bytes := cluster.InfoField(w.T, c, "namespace_keys"), cluster.InfoField(w.T, c, "namespace_bytes"); keys != 0 || bytes != 0 {
			return fmt.Errorf("it has %d keys and %d bytes", keys, bytes)
		}
		return nil
	})
}

func (w *typeWalk) expire() {
	w.tokens["expiring"] = w.groups[0].CreateNamespace("expiring")
	client := w.client("expiring")
	w.write(client)
	for _, s := range w.samples {
		dataset.Apply(w.T, client, [][]string{{"PEXPIRE", s.Key, "1"}})
	}
	w.awaitEmpty("the expiry", client)
}

// evict fills a cache with keys that can't be evicted, so that each takes the place of a sample.
func (w *typeWalk) evict() {
	limit := len(w.samples)
	w.tokens["cache"] = cluster.CreateCache(w.T, w.meta, adminapi.CreateNamespace{Name: "cache", Eviction: "volatile-lru"}, "keys", uint64(limit))
	client := w.client("cache")
	w.write(client)
	for i := range limit {
		dataset.Apply(w.T, client, [][]string{{"SET", fmt.Sprint(i), "v"}})
	}
	w.meta.RetryUntil("evicting the samples", func(context.Context) error {
		if evicted := cluster.InfoField(w.T, client, "evicted_keys"); evicted != int64(limit) {
			return fmt.Errorf("it has evicted %d of %d", evicted, limit)
		}
		return nil
	})
	for i := range limit {
		dataset.Apply(w.T, client, [][]string{{"DEL", fmt.Sprint(i)}})
	}
	w.awaitEmpty("the eviction", client)
}

func (w *typeWalk) export() {
	file, addr := filepath.Join(w.TempDir(), "dump.rdb"), w.groups[0].Primary().RESPAddr
	code, output := w.run("export", "acme", "--rdb", file, "--resp-addr", addr)
	for _, s := range w.samples {
		// Each type has two samples, each with a copy, a restored dump and a split one.
		if info := s.Type.Info(); code != 0 || strings.Contains(output, info.Plural+" (8)") != (info.Module != nil) {
			w.Fatalf("the export ends with code %d, and should count %s only if they need a module:\n%s", code, info.Plural, output)
		}
	}
	w.tokens["imported"] = w.groups[0].CreateNamespace("imported")
	w.succeed("import", file, "--into", "imported", "--resp-addr", addr)
	w.expectAll("an export and an import", "imported")
}

// restore uses both ways of a point-in-time restore: key by key, and the whole namespace.
func (w *typeWalk) restore() {
	moment := cluster.MomentBetween().Format(time.RFC3339Nano)
	for _, flags := range [][]string{{"--only", "*:*"}, nil} {
		dataset.Apply(w.T, w.client("acme"), [][]string{{"FLUSHALL"}})
		w.succeed(append([]string{"ns", "restore", "acme", "--at", moment}, flags...)...)
		w.expectAll(fmt.Sprint("ns restore ", flags), "acme")
	}
}
