package operations

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// files returns the content of every file of a directory.
func files(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := make(map[string]string)
	for _, path := range cluster.FilesBelow(t, dir) {
		b, err := os.ReadFile(path)
		cluster.Must(t, err)
		all[path] = string(b)
	}
	return all
}

const largeMark = "the one row that is to break"

// corruptRow flips a bit in the row that starts with largeMark, and returns its file.
func corruptRow(p *cluster.Process) string {
	p.T.Helper()
	harmed := ""
	err := filepath.WalkDir(filepath.Join(p.Dir, "data", "generations"), func(path string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".sst") {
			return err
		}
		b, err := os.ReadFile(path)
		if at := bytes.Index(b, []byte(largeMark)); err == nil && at >= 0 {
			b[at] ^= 1
			harmed = path
			return os.WriteFile(path, b, 0o600)
		}
		return err
	})
	if err != nil || harmed == "" {
		p.T.Fatalf("the row is in no sstable: %v", err)
	}
	return harmed
}

// TestDebugVerify checks that `atoll debug verify` refuses a directory in use, finds nothing after a kill, changes
// nothing, and names the file and namespace of a corrupted row. The running node reports the same damage.
func TestDebugVerify(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		token := server.CreateNamespace("acme")
		large := make([]byte, 64<<10) // Large enough for its own sstable block.
		rng := rand.New(rand.NewPCG(1, 2))
		for i := range large {
			large[i] = byte(rng.Uint32())
		}
		copy(large, largeMark)
		for _, key := range []string{"large", "larger"} { // These rows separate the row to corrupt from the system's rows.
			if _, err := server.Do(t.Context(), "", "SET", key, large[len(largeMark):]); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := server.Do(t.Context(), token, "SET", "large", large); err != nil {
			t.Fatal(err)
		}
		for i := range 200 {
			for _, tok := range []string{"", token} {
				if _, err := server.Do(t.Context(), tok, "SET", fmt.Sprintf("key:%d", i), strings.Repeat("x", i)); err != nil {
					t.Fatal(err)
				}
			}
		}
		if _, stderr, err := server.CLI("debug", "verify", "--data-dir", server.Dir); err == nil || !strings.Contains(stderr, "another process is using it") {
			t.Errorf("a directory in use: %v, %s", err, stderr)
		}
		server.Kill()
		before := files(t, server.Dir)
		v := server.VerifyDataDir()
		if len(v.Findings) > 0 || v.Data.Rows < 400 || v.Data.Entries < 400 || v.Data.Namespaces != 2 || v.Metadata.Entries == 0 {
			t.Errorf("of a killed process: %+v", v)
		}
		if after := files(t, server.Dir); !maps.Equal(before, after) {
			t.Error("the check has changed the directory")
		}
		if out := server.MustCLI("debug", "verify", "--data-dir", server.Dir); !strings.Contains(out, "rows in 2 namespaces") {
			t.Errorf("the table says %s", out)
		}
		if _, stderr, err := server.CLI("debug", "verify", "--data-dir", t.TempDir()); err == nil || !strings.Contains(stderr, "not an Atoll data directory") {
			t.Errorf("somebody else's directory: %v, %s", err, stderr)
		}

		server.Restart()
		server.Stop() // flushes, so that the rows are in sstables
		harmed := corruptRow(server)
		v = server.VerifyDataDir()
		if len(v.Findings) == 0 {
			t.Fatal("nothing is found")
		}
		if out, _, err := server.CLI("debug", "verify", "--data-dir", server.Dir); err == nil || !strings.Contains(out, harmed+":") || !strings.Contains(out, "[hits acme]") {
			t.Errorf("ends with %v and says\n%s", err, out)
		}
		stray := filepath.Join(server.Dir, "data", "generations")
		cluster.Must(t, errors.Join(os.Rename(stray, stray+".aside"), os.WriteFile(stray, nil, 0o600)))
		if out, _, err := server.CLI("debug", "verify", "--data-dir", server.Dir); err == nil || !strings.Contains(out, "can't be checked") || !strings.Contains(out, "metadata:") {
			t.Errorf("of a part that can't be read it says %v\n%s", err, out)
		}
		cluster.Must(t, errors.Join(os.Remove(stray), os.Rename(stray+".aside", stray)))
		server.Start() // It is never ready if its background work finds the damage first.
		server.AwaitReply("", "GET key:3", "xxx")
		if _, err := server.Do(t.Context(), token, "GET", "large"); err == nil || !strings.HasPrefix(err.Error(), "DAMAGED ") {
			t.Errorf("the broken row is read as %v", err)
		}
		if _, err := server.Do(t.Context(), "", "SET", "other", "1"); err == nil || !strings.HasPrefix(err.Error(), "DAMAGED ") {
			t.Errorf("a write: %v", err)
		}
		if got, err := server.Do(t.Context(), "", "GET", "key:3"); err != nil || got != "xxx" {
			t.Errorf("what is whole is read as %v, %v", got, err)
		}
		if _, stderr, err := server.CLI("health", "--resp-addr", server.RESPAddr, "--http-addr", server.HTTPAddr); err == nil || !strings.Contains(stderr, "DAMAGED") {
			t.Errorf("health says %v, %s", err, stderr)
		}
		server.WaitLog("a file of rows is damaged")
		cluster.WaitFor(t, func() bool { return strings.Contains(server.MustCLI("node", "list"), "read-only") }) // after its next report
		if info, err := server.Do(t.Context(), server.AdminToken(), "INFO", "node"); err != nil || !strings.Contains(fmt.Sprint(info), "node_damaged:1") {
			t.Errorf("INFO says %v, %v", info, err)
		}
	})
}

// TestVerifyReplica checks that a killed replica's directory is clean, after a full sync and further log entries.
func TestVerifyReplica(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		token := server.CreateNamespace("acme")
		client := server.Redis(token)
		write := func(from, to int) {
			for i := from; i < to; i++ {
				cluster.Must(t, client.HSet(t.Context(), "h", fmt.Sprintf("field:%d", i), i).Err())
			}
		}
		write(0, 200)
		replica := server.StartDataNode("--node-id", "second")
		replica.WaitReady()
		write(200, 400)
		reader := replica.Redis(token)
		cluster.WaitFor(t, func() bool { return reader.HGet(t.Context(), "h", "field:399").Val() == "399" })
		replica.Kill()
		if v := replica.VerifyDataDir(); len(v.Findings) > 0 || v.Data.Rows == 0 {
			t.Errorf("%+v", v)
		}
	})
}
