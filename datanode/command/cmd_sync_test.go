package command_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// manyCommands returns commands that create small and large keys of all types, some with a TTL, and that use all databases.
func manyCommands() (list [][]string) {
	add := func(format string, args ...any) { list = append(list, strings.Fields(fmt.Sprintf(format, args...))) }
	for db := range 16 {
		add("SELECT %d", db)
		add("SET number %d", db-5)
		add("SET text %s EX %d", strings.Repeat("abc", 10*db+1), 100_000+db)
	}
	add("SELECT 0")
	for _, n := range []int{2, 150, 3000} {
		for i := 0; i < n; i += 50 {
			var texts, pairs, scores, numbers []string
			for j := i; j < min(n, i+50); j++ {
				m := strings.Repeat("m", j%90) + strconv.Itoa(j)
				texts, numbers = append(texts, m), append(numbers, strconv.Itoa(j*j*j*1000))
				pairs, scores = append(pairs, m, strings.Repeat("v", j%500)+"x"), append(scores, strconv.FormatFloat(float64(j)/7, 'g', -1, 64), m)
				add("XADD stream%d %d-1 field %s", n, j+1, m)
			}
			add("RPUSH list%d %s", n, strings.Join(texts, " "))
			add("SADD set%d %s", n, strings.Join(texts, " "))
			add("SADD numbers%d %s", n, strings.Join(numbers, " "))
			add("HSET hash%d %s", n, strings.Join(pairs, " "))
			add("ZADD zset%d %s", n, strings.Join(scores, " "))
		}
		add("XGROUP CREATE stream%d group 0", n)
		add("XREADGROUP GROUP group me COUNT 2 STREAMS stream%d >", n)
		add("PFADD hll%d a b c %d", n, n)
		add("PEXPIREAT list%d 4102444800000", n)
	}
	return append(list, []string{"SET", "large", strings.Repeat("0123456789abcdef", 200_000)})
}

// TestSyncLoads: redis-server loads the file that SYNC sends, and then matches, key by key, a redis-server that ran the same commands. SYNC
// needs only a read-only token.
func TestSyncLoads(t *testing.T) {
	sizetest.MediumOrLong(t)
	const library = "#!lua name=l\nredis.register_function('f', function() return 7 end)"
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	same := compare.Redis(t, "--enable-debug-command", "yes")()
	for _, words := range append(manyCommands(), []string{"FUNCTION", "LOAD", library}) {
		if got := b.Do(t, s, words...); strings.HasPrefix(got, "-") {
			t.Fatalf("%.100q answers %q", words, got)
		}
		if _, err := same.Do(words); err != nil {
			t.Fatal(err)
		}
	}
	b.Do(t, other, "SET", "of", "b")
	reader := b.Session(t, commandtest.AReadSecret)
	_, file := exectest.Synced(t, b, reader, "SYNC")
	exectest.Expect(t, b, reader, "REPLCONF capa eof", "+OK", "REPLCONF rdb-only 1", "+OK")
	if _, marked := exectest.Synced(t, b, reader, "SYNC"); len(marked) != len(file) {
		t.Errorf("with a mark the file has %d bytes, else %d", len(marked), len(file))
	}
	if before, _ := exectest.Synced(t, b, reader, "PSYNC", "?", "-1"); !strings.HasPrefix(before, "+FULLRESYNC ") || len(strings.Fields(before)) != 3 {
		t.Errorf("PSYNC begins with %q", before)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "dump.rdb"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	loaded := compare.Redis(t, "--enable-debug-command", "yes", "--dir", dir)()
	ask := func(c compare.Conn, words ...string) string {
		replies, err := c.Do(words)
		if err != nil {
			t.Fatal(err)
		}
		return replies[0].String()
	}
	for strings.Contains(ask(loaded, "PING"), "LOADING") {
	}
	if got := ask(loaded, "FCALL", "f", "0"); !strings.Contains(got, "7") {
		t.Errorf("the function answers %s", got)
	}
	keys := 0
	for db := range 16 {
		ask(loaded, "SELECT", strconv.Itoa(db))
		ask(same, "SELECT", strconv.Itoa(db))
		replies, err := same.Do([]string{"KEYS", "*"})
		if err != nil {
			t.Fatal(err)
		}
		if got, want := ask(loaded, "DBSIZE"), ask(same, "DBSIZE"); got != want {
			t.Errorf("database %d has %s keys, want %s", db, got, want)
		}
		for _, key := range replies[0].List {
			keys++
			if got, want := ask(loaded, "DEBUG", "DIGEST-VALUE", key.Text), ask(same, "DEBUG", "DIGEST-VALUE", key.Text); got != want {
				t.Errorf("database %d: the digest of %s is %s, want %s", db, key.Text, got, want)
			}
			if got, want := ask(loaded, "PEXPIRETIME", key.Text), ask(same, "PEXPIRETIME", key.Text); (got == "-1") != (want == "-1") || len(got) != len(want) {
				t.Errorf("database %d: %s runs out at %s, want %s", db, key.Text, got, want)
			}
		}
	}
	if keys < 50 {
		t.Errorf("%d keys were compared", keys)
	}
	exectest.BackAgain(t, b, file)
}

// TestSyncOfFields: a hash with field TTLs gives the file the RDB version of Redis 7.4, which older versions refuse. With "rdb-filter-only
// functions" the file has only the functions.
func TestSyncOfFields(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "HSET h a 1 b 2", ":2", "HPEXPIREAT h 4102444800000 FIELDS 1 a", "*1", "SET k v", "+OK")
	if got := b.Do(t, s, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)"); got != "$1\r\nl\r\n" {
		t.Fatal(got)
	}
	if _, file := exectest.Synced(t, b, s, "SYNC"); !strings.HasPrefix(file, "REDIS0012") || !bytes.Contains([]byte(file), []byte("\x18\x01h")) {
		t.Errorf("the file begins with %.9s", file)
	}
	exectest.Expect(t, b, s, "REPLCONF rdb-filter-only keys", "-ERR Unsupported rdb-filter-only option: keys", "REPLCONF rdb-filter-only functions", "+OK",
		"REPLCONF x", "-ERR syntax error", "REPLCONF x y", "-ERR Unrecognized REPLCONF option: x")
	if _, file := exectest.Synced(t, b, s, "SYNC"); !strings.HasPrefix(file, "REDIS0010") || !strings.Contains(file, "register_function") || strings.Contains(file, "\x01k") {
		t.Errorf("of the functions it sends %q", file)
	}
	if got := b.Do(t, s, "REPLCONF", "ack", "5"); got != "" {
		t.Errorf("an acknowledgement is answered with %q", got)
	}
	if got := b.Do(t, b.Session(t, ""), "SYNC"); !strings.HasPrefix(got, "-NOAUTH") {
		t.Errorf("a stranger gets %.100q", got)
	}
}

// TestDataVersion: every command that changes the export of a namespace changes its data version.
func TestDataVersion(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	field := regexp.MustCompile(`namespace_data_version:\d+`)
	state := func() (version, content string) {
		_, file := exectest.Synced(t, b, s, "SYNC")
		_, content, _ = strings.Cut(file[:len(file)-8], "ctime") // The time and the checksum vary.
		return field.FindString(b.Do(t, s, "INFO", "namespace")), content[11:]
	}
	run := func(words ...string) {
		version, content := state()
		b.Do(t, s, words...)
		if newVersion, newContent := state(); newContent != content && newVersion == version {
			t.Fatalf("%q has changed the data, but not %q", words, version)
		}
	}
	samples := map[string][]string{
		"H": {"HSET k f 1 n 1 long " + strings.Repeat("x", 10_000)}, "Z": {"ZADD k 1 a 2 b"}, "L": {"RPUSH k a b"}, "R": {"RPUSH k a b"}, "S": {"SADD k a b"},
		"X": {"XADD k 1-1 f v", "XGROUP CREATE k g 0", "XREADGROUP GROUP g c STREAMS k >"}, "J": {"JSON.SET k $ [1]"}, "T": {"TS.ADD k 0 1"},
	}
	for _, line := range sizetest.Sample(t, 40, slices.Concat(lookupLines, slices.Sorted(maps.Keys(newerLookupLines)))) {
		for _, sample := range [][]string{{"SET k 12 EX 9999"}, samples[line[:1]]} {
			b.Do(t, s, "DEL", "k", "new", "m")
			for _, setup := range sample {
				b.Do(t, s, strings.Fields(setup)...)
			}
			run(strings.Fields(strings.ReplaceAll(line+" ", " K ", " k "))...)
		}
	}
	run("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)")
	for line := range strings.SplitSeq("FUNCTION FLUSH,FT.CREATE i SCHEMA t TAG,FT.ALTER i SCHEMA ADD u TAG,FT.ALIASADD a i,FT.ALIASDEL a,FT.DROPINDEX i,FLUSHDB,UNFLUSH,FLUSHALL", ",") {
		run(strings.Fields(line)...)
	}
}

func TestLinkEndsWithFirstWrite(t *testing.T) {
	for _, tt := range []struct {
		handshake       string
		closed, refused bool
	}{
		{"REPLCONF listening-port 1,PSYNC ? -1", true, true},
		{"REPLCONF listening-port 1,SYNC", true, true},
		{"PSYNC ? -1", true, true},
		{"SYNC", true, false},
		{"SYNC,DBSIZE", false, false},
		{"REPLCONF rdb-only 1,SYNC", false, false},
		{"REPLCONF rdb-only 1,PSYNC ? -1", false, false},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			b := commandtest.New(t)
			writer := b.Session(t, commandtest.AWriteSecret)
			var closed atomic.Bool
			connections := 0
			connect := func(handshake string) (s *command.Session, refused bool) {
				connections++
				s = b.Registry.Open(command.Peer{Remote: fmt.Sprint("192.0.2.1:", connections)}, 0, time.Now(), func() { closed.Store(true) })
				t.Cleanup(func() { b.Registry.Remove(s) })
				b.Do(t, s, "AUTH", commandtest.AReadSecret)
				for line := range strings.SplitSeq(handshake, ",") {
					refused = strings.Contains(b.Do(t, s, strings.Fields(line)...), "atoll export")
				}
				return s, refused
			}
			check := func(what string, got, want bool) {
				if got != want {
					t.Errorf("%s: %s is %v", tt.handshake, what, got)
				}
			}
			exectest.Expect(t, b, writer, "SET brief v PX 100", "+OK", "SET k 1", "+OK")
			link, _ := connect(tt.handshake)
			exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), "SET k 1", "+OK")
			time.Sleep(10 * time.Second)
			exectest.Expect(t, b, writer, "DBSIZE", ":1")
			check("closed after an expiry and a neighbour's write", closed.Load(), false)
			check("pinged", strings.Contains(b.Do(t, link, "REPLCONF", "ACK", "0"), "PING"), tt.refused)

			link.SetUnsentBytes(1)
			exectest.Expect(t, b, writer, "SET k 2", "+OK")
			time.Sleep(time.Second)
			check("closed before the end of the file", closed.Load(), false)
			link.SetUnsentBytes(0)
			time.Sleep(time.Second)
			check("closed", closed.Load(), tt.closed)

			_, refused := connect(tt.handshake)
			check("refused", refused, tt.refused)
			_, refused = connect("REPLCONF listening-port 2,PSYNC ? -1")
			check("another replica refused", refused, false)
			time.Sleep(5 * time.Minute)
			_, refused = connect(tt.handshake)
			check("refused later", refused, false)
		})
	}
}

// exportClient is a client that reads the reply to SYNC at a fixed rate.
type exportClient struct {
	done     chan struct{}
	received strings.Builder
	closed   bool
}

// complete waits for the export's end, and reports whether the client has got the whole file with its end marker.
func (c *exportClient) complete() bool {
	<-c.done
	head, file, _ := strings.Cut(strings.TrimLeft(c.received.String(), "\n"), "\r\n")
	mark, marked := strings.CutPrefix(head, "$EOF:")
	return marked && strings.HasSuffix(file, mark)
}

// newExportingNode returns a node with five tenants, whose secrets are exportSecret(0) to exportSecret(4). The last has no keys.
func newExportingNode(t *testing.T, mebibytes int) *commandtest.Bench {
	b, view := commandtest.New(t), commandtest.FullView(101)
	for i := range 5 {
		id, name := uint64(100+i), fmt.Sprint("tenant", i)
		view.Namespaces = append(view.Namespaces, &atollpb.Namespace{
			Id: id, Name: name, State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Durability: atollpb.Durability_DURABILITY_ASYNC,
		})
		view.Tokens = append(view.Tokens, commandtest.Token(name, id, exportSecret(i), atollpb.Role_ROLE_READ_WRITE))
	}
	b.InstallView(t, view)
	value := make([]byte, 64<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	for i := range 4 {
		s := b.Session(t, exportSecret(i))
		for key := range 16 * mebibytes {
			b.Do(t, s, "SET", fmt.Sprint(key), string(value))
		}
	}
	return b
}

func exportSecret(tenant int) string { return fmt.Sprint("export-secret-", tenant) }

func startExport(t *testing.T, b *commandtest.Bench, tenant, bytesPerSecond int) *exportClient {
	c, closed := &exportClient{done: make(chan struct{})}, make(chan struct{})
	s := b.Registry.Open(command.Peer{}, 0, time.Now(), func() { close(closed) })
	exectest.Expect(t, b, s, "AUTH "+exportSecret(tenant), "+OK", "REPLCONF capa eof rdb-only 1", "+OK")
	s.Out.Reset(0)
	read := func() error {
		select {
		case <-time.After(time.Duration(s.Out.Len()) * time.Second / time.Duration(bytesPerSecond)):
		case <-closed:
			c.closed = true
			return net.ErrClosed
		}
		c.received.Write(s.Out.Bytes())
		s.Out.Reset(0)
		return nil
	}
	go func() {
		defer close(c.done)
		defer b.Registry.Remove(s)
		_ = b.Executor.Execute(t.Context(), s, pipelineOf("SYNC"), read)
		_ = read()
	}()
	bubbletest.Wait()
	return c
}

func TestCrawlingExportYields(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := newExportingNode(t, 4)
		var earlier []*exportClient
		for tenant, rate := range []int{600_000, 100_000, 100_000, 600_000} {
			earlier = append(earlier, startExport(t, b, tenant, rate))
		}
		began := time.Now()
		newcomer := startExport(t, b, 4, 1<<30)
		if !newcomer.complete() || time.Since(began) > 6*time.Second || newcomer.received.String()[0] != '$' {
			t.Errorf("after %v, the newcomer got %.100q", time.Since(began), newcomer.received.String())
		}
		for tenant, c := range earlier {
			yields := tenant == 2 // It is the newer of the slowest two.
			if c.complete() == yields || c.closed != yields {
				t.Errorf("tenant %d: the file is complete: %t, the connection is closed: %t", tenant, c.complete(), c.closed)
			}
		}
	})
}

func TestExportWaitsForItsTurn(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := newExportingNode(t, 10)
		var earlier []*exportClient
		for tenant := range 4 {
			earlier = append(earlier, startExport(t, b, tenant, 1_200_000))
		}
		newcomer := startExport(t, b, 4, 1<<30)
		exectest.Expect(t, b, b.Session(t, exportSecret(4)), "SYNC", "-ERR an export of this namespace is already running")
		if !newcomer.complete() || !strings.HasPrefix(newcomer.received.String(), "\n\n\n$EOF:") {
			t.Errorf("the newcomer got %.100q", newcomer.received.String())
		}
		for tenant, c := range earlier {
			if !c.complete() {
				t.Errorf("tenant %d has made progress, but lost its export", tenant)
			}
		}
	})
}

// The node closes the sessions whose credentials a new view makes invalid. An export must be among them from its start, and must not
// depend on that check having run.
func TestExportEndsIfTokenChangesDuringWait(t *testing.T) {
	for name, change := range map[string]func(*atollpb.ViewFrame){
		"revoked": func(*atollpb.ViewFrame) {},
		"narrowed": func(f *atollpb.ViewFrame) {
			f.Tokens = append(f.Tokens, exectest.AppToken("t-app", commandtest.AID, exectest.AppSecret, "-sync"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				b := commandtest.New(t)
				exectest.SetRules(t, b, "-get")
				s, release := b.Session(t, exectest.AppSecret), b.Executor.FillExports(t)
				time.AfterFunc(time.Second, func() {
					f := commandtest.FullView(b.Node.Views.Current().Revision() + 1)
					change(f)
					if s.CredentialsValid(b.InstallView(t, f), 0) {
						t.Error("the node would not close the session")
					}
					release()
				})
				exectest.Expect(t, b, s, "SYNC", "-NOAUTH")
			})
		})
	}
}

func TestExportEndedBeforeFirstByteGetsError(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.SetLimits(t, b, &atollpb.Limits{OutBytesPerSecond: exectest.HardLimit(10)})
		exectest.Expect(t, b, s, "SETRANGE k 100000 v", ":100001")
		release, reply := b.Executor.FillExports(t), make(chan string)
		go func() { reply <- b.Do(t, s, "SYNC") }()
		bubbletest.Wait()
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "GET k", "$100001") // The debt stalls the export while it measures its file.
		release()
		defer b.Executor.FillExports(t)()
		got := <-reply
		if closing, _ := s.Closing(); closing || !strings.HasPrefix(got, "-ERR the node has ended the export") {
			t.Errorf("the reply is %.100q, and the connection closes: %t", got, closing)
		}
	})
}
