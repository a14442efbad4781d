package released

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// To record a release, add it to releases, and have its program, built from git, write its directory below testdata:
//
//	go test ./integration/released -run TestWriteReleased -released.write COMMIT -v
var writeReleased = flag.String("released.write", "", "the commit of the release that is to write its directory below testdata")

// farAway is the expiry time used in the released data: the year 2200, in Unix seconds.
const farAway = 7258118400

func TestWriteReleased(t *testing.T) {
	i := slices.IndexFunc(releases, func(r release) bool { return r.commit == *writeReleased })
	if i < 0 {
		t.Skip("needs -released.write with the commit of a release")
	}
	r := releases[i]
	cluster.Must(t, os.MkdirAll(r.file(""), 0o755))
	t.Run("data", func(t *testing.T) { writeData(t, r) })
	t.Run("frames", func(t *testing.T) { writeFrames(t, r) })
	t.Run("surface", func(t *testing.T) { writeSurface(t, r) })
}

// writeData makes an archive of each form of stored data. Each writer makes the directories of its forms below out.
func writeData(t *testing.T, r release) {
	t.Helper()
	old := r.build(t)
	record := func(name string, write func(t *testing.T, r release, old, out string)) {
		t.Run(name, func(t *testing.T) {
			out := t.TempDir()
			write(t, r, old, out)
			for _, form := range r.forms() {
				dir := filepath.Join(out, form.name)
				if _, err := os.Stat(dir); err == nil {
					writeArchive(t, r, form, old, dir)
				}
			}
		})
	}
	record("server", writeServer)
	record("cluster", writeCluster)
	if r.format >= 5 {
		record("regions", writeRegions)
		record("history", writePastUsage)
		record("export", writeExport)
		record("held", writeHeld)
	}
}

// writeArchive packs a directory, together with what the released program reads from a copy of it.
func writeArchive(t *testing.T, r release, form storedForm, old, dir string) {
	t.Helper()
	copied := t.TempDir()
	copyDir(t, dir, copied)
	begun := time.Now()
	lines := withoutRecordsSince(t, form.open(t, r, old, copied), begun)
	lines = slices.DeleteFunc(lines, func(line string) bool { return isModifiedSince(line, begun) })
	cluster.Must(t, os.WriteFile(filepath.Join(dir, contentsFile), []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	data := pack(t, dir)
	cluster.Must(t, os.WriteFile(r.file(form.name+".tgz"), data, 0o644))
	t.Logf("%s: %d bytes, %d lines", form.name, len(data), len(lines))
}

// isModifiedSince reports whether a line has the time of a change since begun. Starting from a save changes a sharded namespace's record.
func isModifiedSince(line string, begun time.Time) bool {
	_, text, _ := strings.Cut(line, ".modified_at = ")
	at, err := time.Parse(time.RFC3339, text)
	return err == nil && !at.Before(begun)
}

// withoutRecordsSince drops the audit records written since begun, which come from opening the data.
func withoutRecordsSince(t *testing.T, lines []string, begun time.Time) []string {
	t.Helper()
	for _, line := range slices.Clone(lines) {
		record, at, ok := strings.Cut(line, ".at = ")
		if !ok || !strings.HasPrefix(record, "metadata /v1/audit") {
			continue
		}
		made, err := time.Parse(time.RFC3339, at)
		cluster.Must(t, err)
		if !made.Before(begun) {
			lines = slices.DeleteFunc(lines, func(l string) bool { return strings.HasPrefix(l, record+".") })
		}
	}
	return lines
}

// writeServer makes a save, a backup, and the data directories of a server that was stopped and of one that was killed.
func writeServer(t *testing.T, r release, old, out string) {
	t.Helper()
	p := cluster.NewProcess(t, "server", "--node-id", "released", "--delete-grace", "8760h")
	p.Program = old
	p.Restart()
	fillMetadata(t, r, p)
	fillKeys(t, r, p)
	if r.format >= 4 {
		p.Reshard(shardedNamespace, 4)
	}
	copyDir(t, cluster.Save(t, p), filepath.Join(out, "save", "save"))
	cluster.Must(t, os.MkdirAll(filepath.Join(out, "backup"), 0o700))
	p.MustCLI("meta", "backup", filepath.Join(out, "backup", "backup"))
	cluster.Must(t, os.RemoveAll(filepath.Join(p.Dir, "data", "saves")))
	p.Stop()
	copyDir(t, p.Dir, filepath.Join(out, "stopped", "server"))
	p.Restart()
	c := p.Redis(secretOf("acme"))
	for i := range 50 { // these keys exist only in the log
		cluster.Must(t, c.Set(t.Context(), fmt.Sprint("late:", i), i, 0).Err())
	}
	cluster.Must(t, c.Del(t.Context(), "list").Err())
	if r.format >= 3 {
		cluster.Must(t, c.Do(t.Context(), "JSON.SET", "document", "$.late", "true").Err())
		cluster.Must(t, c.Do(t.Context(), "BF.ADD", "filter", filterItemsAdded+1).Err())
	}
	if r.format >= 4 {
		cluster.Must(t, p.Redis(secretOf(shardedNamespace)).Do(t.Context(), "TS.ADD", "{series}", 400_000, 1).Err())
		cluster.Must(t, p.Redis(secretOf(indexedNamespace)).HSet(t.Context(), "item:late", "colour", "red", "price", 7.5).Err())
	}
	p.Kill()
	copyDir(t, p.Dir, filepath.Join(out, "killed", "server"))
}

// writeCluster makes the data directories of a metadata node that began with a snapshot, of a primary, of a replica that has taken a
// full sync, and from format version 3 on of the node of a second group.
func writeCluster(t *testing.T, r release, old, out string) {
	t.Helper()
	first := cluster.NewProcess(t, "meta", "--node-id", "first")
	first.Program = old
	first.Restart()
	fillMetadata(t, r, first)
	backup := filepath.Join(t.TempDir(), "backup")
	first.MustCLI("meta", "backup", backup)
	first.Stop()
	meta := cluster.NewProcess(t, "meta", "--node-id", "rebuilt")
	meta.Program = old
	rebuild(meta, backup)
	nodes := []*cluster.Process{meta}
	for _, id := range []string{"primary", "replica"} {
		p := cluster.NewProcess(t, "data", "--node-id", id, "--join", meta.ClusterAddr)
		p.Program, p.HTTPAddr, p.TokenDir = old, meta.HTTPAddr, meta.Dir
		p.Restart()
		if id == "primary" {
			fillKeys(t, r, p)
		}
		nodes = append(nodes, p)
	}
	replica := nodes[2]
	cluster.Must(t, nodes[1].Redis(secretOf("acme")).Set(t.Context(), "after", "the full sync", 0).Err())
	replica.RetryUntil("up to date", func(ctx context.Context) error {
		return replica.Redis(secretOf("acme")).Get(ctx, "after").Err()
	})
	names := []string{"meta", "primary", "replica"}
	if r.format >= 3 {
		nodes, names = append(nodes, addSecondGroup(t, meta)), append(names, secondGroupNode)
	}
	if r.format >= 4 {
		spreadShards(t, meta, nodes[1])
	}
	for i, name := range names {
		nodes[i].Stop()
		copyDir(t, nodes[i].Dir, filepath.Join(out, "cluster", name))
	}
}

// fillMetadata makes namespaces and tokens of every kind.
func fillMetadata(t *testing.T, r release, p *cluster.Process) {
	t.Helper()
	for _, name := range r.namespaces() {
		secret := secretOf(name)
		if name == "renamed" {
			name = "old-name"
		}
		p.MustCLI("ns", "create", name, "--secret", secret)
	}
	for _, command := range []string{
		"ns rename old-name renamed",
		"ns update acme --label env=prod --label team=web --limit keys=100000:90000 --limit bytes=1GiB --limit commands_per_second=1000000 --notify-events KEA",
		"ns update globex --durability local --limit value_bytes=8MiB --limit connections=0:50",
		"token create acme --secret a-reader-of-acme --role read-only --label dashboards",
		"token create acme --secret a-token-of-acme-that-expires --ttl 800000h",
		"token create __namespace --secret an-operator-of-the-cluster --role operator --label deploy",
		"ns create held --secret the-secret-of-held", "ns suspend held",
		"ns create frozen --secret the-secret-of-frozen", "ns read-only frozen on",
		"ns create graced --secret the-secret-of-graced", "ns delete graced",
		"ns create gone --secret the-secret-of-gone", "ns delete gone --now",
	} {
		p.MustCLI(strings.Fields(command)...)
	}
	if r.format >= 3 {
		p.MustCLI("ns", "update", cacheNamespace, "--eviction", "volatile-lru", "--limit", fmt.Sprint("keys=", cacheKeysMax), "--wait", "60s")
	}
	if r.format >= 4 {
		fillFormat4Metadata(p)
	}
	if r.format >= 5 {
		fillFormat5Metadata(p)
	}
	p.MustCLI("token", "revoke", "acme", p.CreateToken("acme", "a-token-that-is-revoked"))
}

// fillKeys writes every type in its small and its large encoding, as well as keys with expiries and deleted keys.
func fillKeys(t *testing.T, r release, p *cluster.Process) {
	t.Helper()
	ctx := t.Context()
	for _, name := range r.namespaces() {
		for _, db := range releasedDatabases {
			c := p.Redis(secretOf(name), func(o *redis.Options) { o.DB = db })
			do := func(args ...any) {
				t.Helper()
				p.RetryUntil("writing", func(ctx context.Context) error { return c.Do(ctx, args...).Err() })
			}
			if name == cacheNamespace {
				fillCache(do)
				continue
			}
			do("SET", "text", "of "+name+" in "+fmt.Sprint(db))
			do("HSET", "hash", "a", 1, "b", 2)
			if name == indexedNamespace && db == 0 {
				fillIndexes(do)
			}
			if db != 0 || !slices.Contains([]string{"acme", movedNamespace, shardedNamespace}, name) {
				continue
			}
			fillTypes(do)
			if r.format >= 3 {
				fillFormat3Types(do)
			}
			if r.format >= 4 {
				fillFormat4Types(do)
			}
		}
	}
	if r.format >= 5 {
		fillFormat5Keys(t, p)
	}
	// Wait until the key with a TTL of 1 ms has expired.
	cluster.WaitFor(t, func() bool { return p.Redis(secretOf("acme")).Exists(ctx, "brief").Val() == 0 })
}

// fillTypes writes the types, small and large.
func fillTypes(do func(args ...any)) {
	do("SET", "binary\x00\xff key", "\x00\r\n\xfe")
	do("SET", "number", -42)
	do("SET", "empty", "")
	do("SET", "expires", "late", "EXAT", farAway)
	do("SET", "brief", "x", "PX", 1)
	do("SET", "large", strings.Repeat("a value in pieces ", 60_000))
	do("SETRANGE", "large", 700_000, "changed")
	do("SETBIT", "bits", 1000, 1)
	do("PFADD", "hll", "a", "b", "c")
	do("HEXPIREAT", "hash", farAway, "FIELDS", 1, "a")
	do("RPUSH", "list", "a", "b", "", "d")
	do("SADD", "set", "a", "b", "c")
	do("SADD", "numbers", 1, 2, 3)
	do("ZADD", "zset", 1.5, "a", "-inf", "b", 1e300, "c")
	do("GEOADD", "geo", 13.361389, 38.115556, "Palermo", 15.087269, 37.502669, "Catania")
	for i := range 300 {
		do("HSET", "large hash", fmt.Sprint("field-", i), i)
		do("RPUSH", "large list", i)
		do("SADD", "large set", fmt.Sprint("member-", i))
		do("ZADD", "large zset", float64(i)/4, fmt.Sprint("member-", i))
		do("XADD", "stream", fmt.Sprint(i+1, "-0"), "n", i)
	}
	do("HEXPIREAT", "large hash", farAway, "FIELDS", 2, "field-7", "field-8")
	do("EXPIREAT", "large hash", farAway+1)
	do("LREM", "large list", 1, 150)
	do("XDEL", "stream", "5-0", "300-0")
	do("XGROUP", "CREATE", "stream", "workers", 0)
	do("XREADGROUP", "GROUP", "workers", "one", "COUNT", 3, "STREAMS", "stream", ">")
	do("XREADGROUP", "GROUP", "workers", "two", "COUNT", 2, "STREAMS", "stream", ">")
	do("XACK", "stream", "workers", "2-0")
	do("XGROUP", "CREATE", "stream", "later", "$")
	do("SET", "deleted", "x")
	do("DEL", "deleted")
	do("SADD", "deleted set", "x")
	do("SREM", "deleted set", "x")
}

func copyDir(t *testing.T, from, to string) {
	t.Helper()
	cluster.Must(t, os.CopyFS(to, os.DirFS(from)))
}

// pack returns an archive of a directory's files. It omits the .spare files, which only reserve disk space and which a node recreates.
func pack(t *testing.T, dir string) []byte {
	t.Helper()
	var b bytes.Buffer
	z, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	cluster.Must(t, err)
	w := tar.NewWriter(z)
	files := os.DirFS(dir)
	cluster.Must(t, fs.WalkDir(files, ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || filepath.Ext(path) == ".spare" {
			return err
		}
		data, err := fs.ReadFile(files, path)
		if err != nil {
			return err
		}
		header := &tar.Header{Name: path, Mode: 0o600, Size: int64(len(data)), ModTime: time.Unix(0, 0)}
		if err := w.WriteHeader(header); err != nil {
			return err
		}
		_, err = w.Write(data)
		return err
	}))
	cluster.Must(t, errors.Join(w.Close(), z.Close()))
	return b.Bytes()
}
