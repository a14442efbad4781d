package released

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// contentsFile is a file in each archive. It has one line for each item that the released program itself read from the archived data.
const contentsFile = "contents.txt"

// releasedGraceEnds is when the grace period of the deleted namespace in the released data expires.
var releasedGraceEnds = time.Date(2027, 12, 1, 0, 0, 0, 0, time.UTC)

// namespaces returns the namespaces that have keys in the release's data.
func (r release) namespaces() []string {
	names := []string{"acme", "globex", "initech", "renamed"}
	if r.format >= 3 {
		names = append(names, cacheNamespace, movedNamespace)
	}
	if r.format >= 4 {
		names = append(names, shardedNamespace, indexedNamespace)
	}
	return names
}

// secretOf returns the secret of a namespace's first token in the released data.
func secretOf(namespace string) string { return "the-secret-of-" + namespace }

// releasedDatabases are the numbered databases that the released data uses.
var releasedDatabases = []int{0, 3}

// storedForm is a kind of stored data that is recorded from a release, with the function that opens it.
type storedForm struct {
	name string
	open func(t *testing.T, r release, program, dir string) []string
}

func (r release) forms() []storedForm {
	forms := []storedForm{{"stopped", openServer}, {"killed", openServer}, {"save", openSave}, {"backup", openBackup}, {"cluster", openCluster}}
	if r.format >= 5 {
		forms = append(forms, []storedForm{{"regions", openRegions}, {"history", openPastUsage}, {"export", openExport}, {"held", openHeld}}...)
	}
	return forms
}

// TestReleasedData opens what the released program has stored, and compares every namespace, token, audit record and key with
// what the released program read from it.
func TestReleasedData(t *testing.T) { forEachRelease(t, checkReleasedData) }

func checkReleasedData(t *testing.T, r release) {
	for _, form := range r.forms() {
		t.Run(form.name, func(t *testing.T) {
			isLast := r == lastRelease()
			isKilled := form.name == "killed"
			switch {
			case !isLast && !isKilled:
				sizetest.LongOnly(t)
			case !isLast || !isKilled:
				sizetest.MediumOrLong(t)
			}
			t.Parallel()
			dir := t.TempDir()
			cluster.Must(t, cluster.Unpack(r.file(form.name+".tgz"), dir))
			want := strings.Split(strings.TrimSpace(cluster.ReadText(filepath.Join(dir, contentsFile))), "\n")
			got := form.open(t, r, "", dir)
			if len(want) < 10 {
				t.Fatalf("only %d lines are expected", len(want))
			}
			for _, line := range withoutMigrationStamps(withoutOpeningRevisions(want), got) {
				if !slices.Contains(got, line) && !(strings.Contains(line, "/v1/deleted-namespaces") && time.Now().After(releasedGraceEnds)) {
					t.Errorf("gone: %s", line)
				}
			}
			for _, line := range got { // the metadata may have new fields
				if strings.HasPrefix(line, "key ") && !slices.Contains(want, line) {
					t.Errorf("new: %s", line)
				}
			}
		})
	}
}

// withoutOpeningRevisions drops the sharded namespace's modified_revision if the recording has no modified_at for it. That revision came
// from opening the save. It was never stored, and advances again when the restored shards are settled.
func withoutOpeningRevisions(want []string) []string {
	return slices.DeleteFunc(slices.Clone(want), func(line string) bool {
		record, _, isRevision := strings.Cut(line, ".modified_revision = ")
		if !isRevision || !slices.Contains(want, record+".name = "+shardedNamespace) {
			return false
		}
		return !slices.ContainsFunc(want, func(other string) bool { return strings.HasPrefix(other, record+".modified_at = ") })
	})
}

// serverIn prepares a server with a data directory, without starting it.
func serverIn(t *testing.T, program, dir string, args ...string) *cluster.Process {
	t.Helper()
	p := cluster.NewProcess(t, "server", args...)
	p.Program = program
	p.Dir = dir
	p.TokenDir = dir
	return p
}

// openServer starts a server on the data directory, and reads all that it has.
func openServer(t *testing.T, r release, program, dir string) []string {
	t.Helper()
	p := serverIn(t, program, filepath.Join(dir, "server"))
	sound(p)
	p.Restart()
	lines := append(metadataOf(t, r, p, "/v1/audit"), keysOf(t, r, p)...)
	checkEviction(t, r, p)
	checkEventBroadcast(r, p)
	return lines
}

// openSave starts a new cluster from the save, and reads its contents.
func openSave(t *testing.T, r release, program, dir string) []string {
	t.Helper()
	p := cluster.NewProcess(t, "server", "--from", filepath.Join(dir, "save"))
	p.Program = program
	p.Restart()
	if r.format >= 4 && program == "" {
		p.RetryUntil("settling the restored shards", func(context.Context) error {
			isSettlement := func(line string) bool { return strings.HasSuffix(line, ".action = settle-namespaces") }
			if !slices.ContainsFunc(responsesOf(t, p, "/v1/audit"), isSettlement) {
				return errors.New("the audit log has no such record")
			}
			return nil
		})
	}
	lines := append(metadataOf(t, r, p), keysOf(t, r, p)...)
	checkEviction(t, r, p)
	checkEventBroadcast(r, p)
	return lines
}

// openBackup rebuilds a metadata service from the backup.
func openBackup(t *testing.T, r release, program, dir string) []string {
	t.Helper()
	p := cluster.NewProcess(t, "meta", "--node-id", "rebuilt")
	p.Program = program
	rebuild(p, filepath.Join(dir, "backup"))
	return metadataOf(t, r, p, "/v1/audit")
}

// rebuild restores a metadata backup into the process's data directory, and starts the process.
func rebuild(p *cluster.Process, backup string) {
	p.T.Helper()
	path := p.Program
	if path == "" {
		path = programtest.Path(p.T)
	}
	cmd := exec.Command(path, "meta", "restore", backup, "--node-id", "rebuilt", "--data-dir", p.Dir, "--cluster-addr", p.ClusterAddr, "--http-addr", p.HTTPAddr, "--floor", "1000")
	cmd.Env = cluster.Environ()
	if out, err := cmd.CombinedOutput(); err != nil {
		p.T.Fatalf("restore: %v\n%s", err, out)
	}
	p.Restart()
}

// openCluster starts a metadata node that has a snapshot, a primary, a replica that has taken a full sync, and from format version 3 on the
// node of a second group. The data nodes get new join tokens, because their recorded certificates expire three months after they were issued.
func openCluster(t *testing.T, r release, program, dir string) []string {
	t.Helper()
	meta := cluster.NewProcess(t, "meta")
	meta.Program, meta.Dir, meta.TokenDir = program, filepath.Join(dir, "meta"), filepath.Join(dir, "meta")
	sound(meta)
	meta.Restart()
	lines := metadataOf(t, r, meta, "/v1/audit")
	start := func(id string) *cluster.Process {
		p := cluster.NewProcess(t, "data", "--join", meta.ClusterAddr)
		p.Program, p.Dir, p.HTTPAddr, p.TokenDir = program, filepath.Join(dir, id), meta.HTTPAddr, meta.Dir
		sound(p)
		p.JoinToken = strings.TrimSpace(meta.MustCLI("node", "invite", "-q", "--for", id))
		p.Restart()
		return p
	}
	if r.format >= 3 {
		start(secondGroupNode)
	}
	primary := start("primary")
	startReplica := sync.OnceValue(func() *cluster.Process { return start("replica") })
	if r.format >= 4 {
		startReplica() // Shards are read on their primary, which needs its replica to take that role again.
	}
	keys := keysOf(t, r, primary)
	if copied := keysOf(t, r, startReplica()); !slices.Equal(copied, keys) {
		t.Errorf("the replica differs from its primary:\n%s\nand\n%s", strings.Join(copied, "\n"), strings.Join(keys, "\n"))
	}
	checkEviction(t, r, primary)
	return append(lines, keys...)
}

// sound requires that the current program's `debug verify` finds no damage in the data directory. It does nothing for a process of the
// released program.
func sound(p *cluster.Process) {
	p.T.Helper()
	if p.Program == "" {
		if v := p.VerifyDataDir(); len(v.Findings) > 0 {
			p.T.Errorf("debug verify finds %+v", v.Findings)
		}
	}
}

// metadataOf returns one line for each value that the admin API returns for namespaces, their tokens, and the paths in more.
func metadataOf(t *testing.T, r release, p *cluster.Process, more ...string) []string {
	t.Helper()
	paths := append([]string{"/v1/namespaces", "/v1/deleted-namespaces"}, more...)
	if r.format >= 4 {
		paths = append(paths, "/v1/sign-in-rules")
	}
	for _, name := range r.namespaces() {
		paths = append(paths, "/v1/namespaces/"+name+"/tokens")
	}
	return responsesOf(t, p, paths...)
}

// responsesOf returns one line for each value that the admin API returns for the paths.
func responsesOf(t *testing.T, p *cluster.Process, paths ...string) []string {
	t.Helper()
	var lines []string
	for _, path := range paths {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+p.HTTPAddr+path, nil)
		cluster.Must(t, err)
		req.Header.Set("Authorization", "Bearer "+p.AdminToken())
		resp, err := http.DefaultClient.Do(req)
		cluster.Must(t, err)
		var page map[string]any
		cluster.Must(t, errors.Join(json.NewDecoder(resp.Body).Decode(&page), resp.Body.Close()))
		delete(page, "revision") // the current revision, which keeps growing
		lines = flatten(lines, "metadata "+path, page)
	}
	slices.Sort(lines)
	return lines
}

// flatten appends one line for each leaf of a JSON value. List elements are keyed by their revision or id if they have one, so that new
// records don't change the lines of existing records.
func flatten(lines []string, at string, v any) []string {
	switch v := v.(type) {
	case map[string]any:
		for name, field := range v {
			lines = flatten(lines, at+"."+name, field)
		}
	case []any:
		for i, e := range v {
			id := strconv.Itoa(i)
			if record, ok := e.(map[string]any); ok {
				for _, name := range []string{"revision", "id"} {
					if record[name] != nil {
						id = fmt.Sprint(record[name])
						break
					}
				}
			}
			lines = flatten(lines, at+"["+id+"]", e)
		}
	default:
		return append(lines, fmt.Sprintf("%s = %v", at, v))
	}
	return lines
}

// keysOf returns lines that describe the type, expiry and content of every key.
func keysOf(t *testing.T, r release, p *cluster.Process) []string {
	t.Helper()
	lines := keysIn(t, p, r.namespaces()...)
	if r.format >= 4 {
		lines = append(lines, format4Answers(t, p)...)
	}
	if r.format >= 5 {
		lines = append(lines, format5Answers(t, p)...)
	}
	slices.Sort(lines)
	return lines
}

// keysIn is like keysOf for the keys of some namespaces.
func keysIn(t *testing.T, p *cluster.Process, namespaces ...string) []string {
	t.Helper()
	var lines []string
	for _, name := range namespaces {
		for _, db := range releasedDatabases {
			reader := &keyReader{t: t, c: p.Redis(secretOf(name), func(o *redis.Options) { o.DB, o.Protocol = db, 2 })}
			p.RetryUntil("serving", func(ctx context.Context) error { return reader.c.Ping(ctx).Err() })
			if name == shardedNamespace {
				p.RetryUntil("reaching all shards", func(ctx context.Context) error { return reader.c.DBSize(ctx).Err() })
			}
			keys := reader.c.Scan(t.Context(), 0, "", 1000).Iterator()
			for key := range keys.Vals(t.Context()) {
				reader.at = fmt.Sprintf("key %s/%d %q", name, db, key)
				reader.key(key)
			}
			cluster.Must(t, keys.Err())
			lines = append(lines, reader.lines...)
		}
	}
	slices.Sort(lines)
	return lines
}

// keyReader reads keys and collects the lines that describe them.
type keyReader struct {
	t     *testing.T
	c     *redis.Client
	at    string
	lines []string
}

func (r *keyReader) key(key string) {
	r.t.Helper()
	r.add("PEXPIRETIME", key)
	switch kind := r.add("TYPE", key); kind {
	case "string":
		r.add("GET", key)
	case "list":
		r.add("LRANGE", key, 0, -1)
	case "set":
		r.sorted(1, "SMEMBERS", key)
	case "zset":
		r.add("ZRANGE", key, 0, -1, "WITHSCORES")
	case "hash":
		r.sorted(2, "HGETALL", key)
		fields, err := r.c.HKeys(r.t.Context(), key).Result()
		cluster.Must(r.t, err)
		slices.Sort(fields)
		args := []any{"HPEXPIRETIME", key, "FIELDS", len(fields)}
		for _, f := range fields {
			args = append(args, f)
		}
		r.add(args...)
	case "stream":
		r.add("XRANGE", key, "-", "+")
		info, err := r.c.XInfoStream(r.t.Context(), key).Result()
		cluster.Must(r.t, err)
		r.line("XINFO STREAM", fmt.Sprint(info.LastGeneratedID, " ", info.EntriesAdded, " ", info.MaxDeletedEntryID))
		r.add("XINFO", "GROUPS", key)
		groups, err := r.c.XInfoGroups(r.t.Context(), key).Result()
		cluster.Must(r.t, err)
		for _, g := range groups {
			pending, err := r.c.XPendingExt(r.t.Context(), &redis.XPendingExtArgs{Stream: key, Group: g.Name, Start: "-", End: "+", Count: 100}).Result()
			cluster.Must(r.t, err)
			for _, e := range pending {
				r.line("XPENDING", fmt.Sprint(g.Name, " ", e.ID, " ", e.Consumer, " ", e.RetryCount))
			}
		}
	case "ReJSON-RL":
		r.add("JSON.GET", key, "$")
	case "MBbloom--":
		r.add("BF.INFO", key)
		r.add(append([]any{"BF.MEXISTS", key}, filterItems(2*filterItemsAdded)...)...)
	case "TSDB-TYPE":
		r.add("TS.RANGE", key, "-", "+", "LATEST")
		r.add("TS.INFO", key)
	case "TDIS-TYPE":
		r.add("TDIGEST.QUANTILE", key, 0, 0.5, 0.99, 1)
	case "sortedint":
		r.add("SIRANGEBYVALUE", key, "-inf", "+inf")
	default:
		r.t.Errorf("%s has the type %s", r.at, kind)
	}
}

// add runs a command, adds its reply as a line, and returns it.
func (r *keyReader) add(args ...any) string {
	r.t.Helper()
	reply, err := r.c.Do(r.t.Context(), args...).Result()
	cluster.Must(r.t, err)
	text := fmt.Sprint(reply)
	r.line(fmt.Sprint(args[0]), text)
	return text
}

// sorted is like add for an unordered reply. It sorts the reply in groups of each elements.
func (r *keyReader) sorted(each int, args ...any) {
	r.t.Helper()
	reply, err := r.c.Do(r.t.Context(), args...).Slice()
	cluster.Must(r.t, err)
	var parts []string
	for part := range slices.Chunk(reply, each) {
		parts = append(parts, fmt.Sprint(part))
	}
	slices.Sort(parts)
	r.line(fmt.Sprint(args[0]), fmt.Sprint(parts))
}

// line adds a reply's text, or the digest of a long one.
func (r *keyReader) line(what, text string) {
	const most = 200
	if len(text) > most {
		text = fmt.Sprintf("%d bytes, SHA-256 %x", len(text), sha256.Sum256([]byte(text)))
	}
	r.lines = append(r.lines, fmt.Sprintf("%s %s %q", r.at, what, text))
}
