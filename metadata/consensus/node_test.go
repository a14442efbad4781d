package consensus

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/testkit/maintest"
	"github.com/atolldb/atoll/internal/testkit/simtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestMain(m *testing.M) { maintest.Run(m) }

// simulate runs body on a simulated computer and in simulated time, under the rules of simtest.Run.
func simulate(t *testing.T, body func(*testing.T)) {
	t.Helper()
	simtest.Run(t, func(t *testing.T) {
		hosttest.CheckLeaks(t)
		hosttest.Begin(t)
		body(t)
	})
}

func testConfig(t testing.TB, dir string) Config {
	t.Helper()
	l := hosttest.Listen(t, "127.0.0.1:0")
	mux := rpc.Split(l)
	t.Cleanup(func() { _ = mux.Close() })
	return Config{
		Dir: dir, NodeID: "meta1", ClusterAddr: l.Addr().String(), HTTPAddr: "127.0.0.1:1", Listener: mux.RaftListener(),
		AdminTokenFile: filepath.Join(dir, "admin-token"), Log: slog.New(slog.DiscardHandler),
		Machine: hosttest.Machine(), DialRaft: hosttest.DialRaft, DialOptions: hosttest.DialOptions(),
	}
}

// running is an open node whose Run method has been started.
type running struct {
	*Node
	t      testing.TB
	cancel context.CancelFunc
	ran    chan error
}

func run(t testing.TB, c Config) *running {
	t.Helper()
	n, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &running{Node: n, t: t, cancel: cancel, ran: make(chan error, 1)}
	go func() { r.ran <- n.Run(ctx) }()
	t.Cleanup(func() { r.stop() })
	return r
}

// stop stops the node and returns the error of Run. It may be called again.
func (r *running) stop() error {
	if r.Node == nil {
		return nil
	}
	r.cancel()
	err := <-r.ran
	if e := r.Node.Close(); e != nil {
		r.t.Errorf("close: %v", e)
	}
	r.Node = nil
	return err
}

func (r *running) ready() {
	r.t.Helper()
	deadline := time.Now().Add(time.Minute)
	for r.Status().Ready() != nil {
		if time.Now().After(deadline) {
			r.t.Fatalf("not ready: %+v", r.Status())
		}
		time.Sleep(2 * time.Millisecond)
	}
}

func TestAdminTokenFileIsReused(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		c := testConfig(t, dir)
		const secret = "a-secret-of-the-operator"
		if err := os.WriteFile(c.AdminTokenFile, []byte(secret+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		r := run(t, c)
		r.ready()
		cluster := r.State().Cluster()
		if r.State().TokenByHash(HashSecret(cluster.TokenKey, secret)) == nil {
			t.Fatal("the file's token is not the admin's")
		}
		if info, err := os.Stat(c.AdminTokenFile); err != nil || info.Mode().Perm() != 0o600 {
			t.Fatalf("file mode: %v %v", info.Mode(), err)
		}
		if cluster.MetadataNodes[0].ClusterAddr != c.ClusterAddr {
			t.Fatalf("cluster %v", cluster)
		}
	})
}

func TestBadAdminTokenFileStops(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := testConfig(t, t.TempDir())
		if err := os.WriteFile(c.AdminTokenFile, []byte("short"), 0o600); err != nil {
			t.Fatal(err)
		}
		r := run(t, c)
		<-r.failed
		if err := r.stop(); !errors.Is(err, ErrStopped) || !strings.Contains(err.Error(), "16 to 512") {
			t.Fatalf("run: %v", err)
		}
	})
}

// A node id that the state machine would refuse is rejected before it is stored. Any other invalid value stops the node
// when it initialises the cluster.
func TestBadValuesAreRefusedAtTheStart(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := testConfig(t, t.TempDir())
		c.NodeID = "a b"
		if _, err := Open(c); err == nil || !strings.Contains(err.Error(), `node id "a b" may contain only letters`) {
			t.Errorf("node id: %v", err)
		}
		if entries, err := os.ReadDir(c.Dir); err != nil || len(entries) != 0 {
			t.Errorf("the directory holds %v, %v", entries, err)
		}
		c = testConfig(t, c.Dir)
		c.HTTPAddr = strings.Repeat("x", raftfsm.AddrBytesMax+1)
		r := run(t, c)
		<-r.failed
		if err := r.stop(); !errors.Is(err, ErrStopped) || !strings.Contains(err.Error(), "http_addr is 256 bytes long") {
			t.Errorf("run: %v", err)
		}
	})
}

// A second attempt to initialise the cluster succeeds, because the first may have been committed after it timed out.
func TestInitialisedAlreadyIsDone(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r := run(t, testConfig(t, t.TempDir()))
		r.ready()
		before := r.State().Revision()
		if err := r.initialiseCluster(t.Context()); err != nil || r.stopError() != nil || r.State().Revision() != before {
			t.Errorf("the second attempt: %v, stopped %v, revision %d after %d", err, r.stopError(), r.State().Revision(), before)
		}
	})
}

func TestDeadJoinAddressIsWarnedOf(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dead := hosttest.Addr(t)
		c := testConfig(t, t.TempDir())
		c.Join = []string{dead}
		lines := make(chan string, 100)
		c.Log = slog.New(slog.NewTextHandler(lineWriter(lines), nil))
		run(t, c)
		for line := range lines { // Raft's own lines are interleaved
			if strings.Contains(line, "join metadata node "+dead) {
				if !strings.Contains(line, "level=WARN") {
					t.Errorf("it is said as %q", line)
				}
				return
			}
		}
	})
}

type lineWriter chan string

func (w lineWriter) Write(line []byte) (int, error) {
	w <- string(line)
	return len(line), nil
}

func TestReasonsAreWarnedOfOnce(t *testing.T) {
	t.Parallel()
	lines := make(lineWriter, 100)
	log := slog.New(slog.NewTextHandler(lines, nil))
	r := reasons{}
	for range 10 {
		r.logSetupError(log, errors.New("one"))
		r.logSetupError(log, errors.New("two"))
	}
	if len(lines) != 2 {
		t.Errorf("%d lines", len(lines))
	}
	r.logSetupError(log, nil) // a success resets the counts
	for range 10 {
		r.logSetupError(log, errors.New("one"))
	}
	if len(lines) != 3 {
		t.Errorf("%d lines after a while without one", len(lines))
	}
	for i := range 2 * reasonsMax {
		r.logSetupError(log, errors.New(strings.Repeat("x", i)))
	}
	if len(r) > reasonsMax {
		t.Errorf("%d reasons are kept", len(r))
	}
}

func TestForeignDirectoriesAreRefused(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		c := testConfig(t, dir)
		r := run(t, c)
		r.ready()
		cluster := r.ClusterID()
		if err := r.stop(); err != nil {
			t.Fatal(err)
		}
		other := testConfig(t, dir)
		other.NodeID = "meta2"
		if _, err := Open(other); !errors.Is(err, ErrForeign) || !strings.Contains(err.Error(), `"meta1"`) {
			t.Fatalf("another node's directory: %v", err)
		}
		// Combine this cluster's state with the identity file of another cluster.
		file := filepath.Join(dir, identityFile)
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		id, err := parseIdentity(data)
		if err != nil || id.ClusterID != cluster {
			t.Fatalf("identity %+v, %v", id, err)
		}
		id.ClusterID = newID()
		if err := id.save(machine.Machine{}, dir); err != nil {
			t.Fatal(err)
		}
		r = run(t, testConfig(t, dir))
		if err := <-r.ran; !errors.Is(err, ErrForeign) {
			t.Fatalf("another cluster's identity: %v", err)
		}
		r.ran <- nil
		if err := os.WriteFile(file, []byte(`{"format": 9}`), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(testConfig(t, dir)); err == nil || !strings.Contains(err.Error(), "format 9") {
			t.Fatalf("another format: %v", err)
		}
	})
}

// A voter that restarts with new addresses publishes them in the cluster record.
func TestAddressesFollowTheConfiguration(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		r := run(t, testConfig(t, dir))
		r.ready()
		if err := r.stop(); err != nil {
			t.Fatal(err)
		}
		c := testConfig(t, dir)
		c.HTTPAddr = "127.0.0.1:2"
		r = run(t, c)
		r.ready()
		deadline := time.Now().Add(time.Minute)
		for {
			m := r.State().Cluster().MetadataNodes[0]
			servers := r.raftVoters()
			if m.ClusterAddr == c.ClusterAddr && m.HttpAddr == c.HTTPAddr && string(servers[0].Address) == c.ClusterAddr {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("record %v, configuration %v", m, servers)
			}
			time.Sleep(5 * time.Millisecond)
		}
	})
}

// A committed command of a newer version stops the node, which neither applies nor snapshots any more.
func TestUnknownCommandStopsTheNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		r := run(t, testConfig(t, dir))
		r.ready()
		before := r.State().Revision()
		if err := r.raft.Apply([]byte{200, 1, 1, 0, 0, 0, 0}, time.Minute).Error(); err != nil {
			t.Fatal(err)
		}
		<-r.failed
		if _, err := r.Read(t.Context()); !errors.Is(err, ErrStopped) {
			t.Errorf("read: %v", err)
		}
		if _, err := r.Propose(t.Context(), &raftfsm.CreateNamespace{Name: "a"}, ProposeOptions{}); !errors.Is(err, ErrStopped) {
			t.Errorf("propose: %v", err)
		}
		if _, err := r.adaptor.Snapshot(); !errors.Is(err, raftfsm.ErrUnknownCommand) {
			t.Errorf("snapshot: %v", err)
		}
		if err := r.Status().Ready(); !errors.Is(err, ErrStopped) || r.State().Revision() != before {
			t.Errorf("status %v, revision %d", err, r.State().Revision())
		}
		if err := r.stop(); !errors.Is(err, raftfsm.ErrUnknownCommand) {
			t.Errorf("run: %v", err)
		}
		// It stops again at the next start: the command is in the log.
		r = run(t, testConfig(t, dir))
		<-r.failed
		if err := r.stop(); !errors.Is(err, raftfsm.ErrUnknownCommand) {
			t.Errorf("run after restart: %v", err)
		}
	})
}

func TestProposalsAreCheckedBeforeTheLog(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r := run(t, testConfig(t, t.TempDir()))
		r.ready()
		for what, request := range map[string]*atollpb.ProposeRequest{
			"another cluster": {ClusterId: "other"},
			"unknown command": {ClusterId: r.ClusterID(), Command: []byte{200, 1, 1, 0, 0, 0, 0}},
		} {
			if _, err := r.HandlePropose(t.Context(), request); status.Code(err) != codes.InvalidArgument {
				t.Errorf("%s: %v", what, err)
			}
		}
		if _, err := r.ProposeInTerm(t.Context(), r.raft.CurrentTerm()+1, &raftfsm.CreateNamespace{Name: "a"}); !errors.Is(err, ErrNoLeader) {
			t.Errorf("proposal of another term: %v", err)
		}
		if r.State().NamespaceByName("a") != nil {
			t.Error("the proposal of another term had an effect")
		}
		done, cancel := context.WithCancel(t.Context())
		cancel()
		r.adaptor.mu.Lock() // else the answer may be there before Propose looks at the context
		defer r.adaptor.mu.Unlock()
		if _, err := r.Propose(done, &raftfsm.CreateNamespace{Name: "b"}, ProposeOptions{}); !errors.Is(err, ErrIndeterminate) {
			t.Errorf("proposal whose caller has gone: %v", err)
		}
	})
}

// The leader commits a change, and is slow to apply it. A follower may already have exposed that change, so a read that
// begins now must wait for it.
func TestReadWaitsForWhatIsCommitted(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r := run(t, testConfig(t, t.TempDir()))
		r.ready()
		r.adaptor.mu.Lock() // the state machine blocks after the first command
		first := r.raft.LastIndex() + 1
		var last raft.ApplyFuture
		for _, name := range []string{"a", "b"} {
			data, err := r.fsm.Encode(raftfsm.Proposal{Command: &raftfsm.CreateNamespace{Name: name}})
			if err != nil {
				t.Fatal(err)
			}
			last = r.raft.Apply(data, time.Minute)
		}
		deadline := time.Now().Add(time.Minute)
		for r.raft.CommitIndex() <= first && time.Now().Before(deadline) {
			time.Sleep(time.Millisecond)
		}
		index, err := r.localReadIndex(t.Context())
		r.adaptor.mu.Unlock()
		if e := last.Error(); e != nil || err != nil || index != last.Index() {
			t.Fatalf("read at %d, the last committed command is at %d: %v", index, last.Index(), errors.Join(err, e))
		}
	})
}

func TestStreamRefusesOtherClusters(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		l := hosttest.Listen(t, "127.0.0.1:0")
		mux := rpc.Split(l)
		defer mux.Close()
		server := newStream(mux.RaftListener(), "advertised:1", func() string { return "ours" })
		server.lineageID = func() string { return "h2" }
		defer server.Close()
		echoed := make(chan error, 3)
		go func() {
			for {
				conn, err := server.Accept()
				if err != nil {
					return
				}
				_, err = io.Copy(conn, conn)
				echoed <- errors.Join(err, conn.Close())
			}
		}()
		for _, tt := range []struct {
			id        string
			lineageID string
			refused   bool
		}{{"ours", "h2", false}, {"ours", "", false}, {"ours", "h1", true}, {"other", "h2", true}, {"other", "", true}, {"", "", true}} {
			client := newStream(mux.RaftListener(), "", func() string { return tt.id })
			client.connect = hosttest.DialRaft
			client.lineageID = func() string { return tt.lineageID }
			conn, err := client.Dial(raft.ServerAddress(l.Addr().String()), 5*time.Second)
			if tt.refused {
				if !errors.Is(err, ErrForeign) || !errors.Is(<-echoed, ErrForeign) {
					t.Errorf("cluster %q, lineage %q: %v", tt.id, tt.lineageID, err)
				}
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			b := make([]byte, 2)
			if _, err := conn.Write([]byte("hi")); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(conn, b); err != nil || string(b) != "hi" {
				t.Errorf("echo %q: %v", b, err)
			}
			if err := errors.Join(conn.Close(), <-echoed); err != nil {
				t.Error(err)
			}
		}
		conn, err := hosttest.DialRaft(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		answer := make([]byte, 2)
		if _, err := conn.Write([]byte{rpc.WireVersion + 1, 0}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(conn, answer); err != nil || answer[0] != handshakeOther || answer[1] != rpc.WireVersion {
			t.Errorf("another version is answered with %v, %v", answer, err)
		}
		if err := <-echoed; err == nil || !strings.Contains(err.Error(), "speaks version 4, this program speaks version 3") {
			t.Errorf("another version: %v", err)
		}
		if server.Addr().String() != "advertised:1" {
			t.Errorf("address %v", server.Addr())
		}
	})
}

func TestSecrets(t *testing.T) {
	t.Parallel()
	a, b := NewSecret(), NewSecret()
	if a == b || len(a) != len(secretPrefix)+secretChars || !strings.HasPrefix(a, secretPrefix) {
		t.Errorf("secrets %q %q", a, b)
	}
}

// A node may become the leader between two checks of its role. There is then no cluster record yet for a voter's
// addresses.
func TestVoterBeforeTheFirstRecord(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n, err := Open(testConfig(t, t.TempDir()))
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		}()
		for end := time.Now().Add(time.Minute); n.raft.State() != raft.Leader; time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("no leader")
			}
		}
		if err := n.ensureVoter(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "not initialised") {
			t.Errorf("got %v", err)
		}
	})
}

// Every read returns when the node closes, although Raft never resolves the futures that are pending at its shutdown.
func TestReadsEndWithTheNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for range sizetest.Pick(t, 2, 5) {
			c := testConfig(t, t.TempDir())
			c.Machine = hosttest.WithInstantDisk() // The readers never rest, so the clock stands still until they have ended.
			r := run(t, c)
			r.ready()
			n := r.Node
			var readers, started sync.WaitGroup
			for range 64 {
				started.Add(1)
				readers.Go(func() {
					started.Done()
					for {
						if _, err := n.localReadIndex(t.Context()); err != nil {
							return
						}
					}
				})
			}
			started.Wait()
			r.stop()
			ended := make(chan struct{})
			go func() { readers.Wait(); close(ended) }()
			select {
			case <-ended:
			case <-time.After(time.Minute):
				t.Fatal("some reads don't end")
			}
		}
	})
}

// A deletion is refused if the proposer's clock is far off. With a clock that is a day behind, the grace period would
// expire at once.
func TestGraceByAWrongClock(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r := run(t, testConfig(t, t.TempDir()))
		r.ready()
		made, err := r.Propose(t.Context(), &raftfsm.CreateNamespace{Name: "a"}, ProposeOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for _, off := range []time.Duration{-24 * time.Hour, 24 * time.Hour, time.Minute} {
			now := time.Now().Add(off)
			command, err := r.fsm.Encode(raftfsm.Proposal{
				Command: &raftfsm.DeleteNamespace{ID: made.NamespaceID, PurgeAtMs: now.Add(24 * time.Hour).UnixMilli()}, TimeMs: now.UnixMilli(), RequestID: off.String(),
			})
			if err != nil {
				t.Fatal(err)
			}
			reply, err := r.HandlePropose(t.Context(), &atollpb.ProposeRequest{ClusterId: r.ClusterID(), Command: command})
			if err != nil {
				t.Fatal(err)
			}
			outcome, err := raftfsm.DecodeOutcome(reply.Result)
			if err != nil {
				t.Fatal(err)
			}
			wrong := off.Abs() > time.Hour
			if (outcome.Refusal != nil) != wrong || wrong && !strings.Contains(outcome.Refusal.Message, "24h0m0s") {
				t.Errorf("%v off: %v", off, outcome.Refusal)
			}
		}
	})
}

// A node whose files are removed or replaced refuses changes and is not ready. It recovers if the files are moved back.
func TestLostFiles(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "meta")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		r := run(t, testConfig(t, dir))
		r.written()
		change := func(name string) error {
			_, err := r.Propose(t.Context(), &raftfsm.CreateNamespace{Name: name}, ProposeOptions{})
			return err
		}
		if err := errors.Join(change("a"), os.Rename(dir, dir+".away")); err != nil {
			t.Fatal(err)
		}
		refused := func(why string) {
			t.Helper()
			if err := change("b"); !errors.Is(err, ErrLost) || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), why) {
				t.Errorf("a change: %v", err)
			}
			if err := r.Status().Ready(); !errors.Is(err, ErrLost) || r.Follows() {
				t.Errorf("ready: %v, follows: %v", err, r.Follows())
			}
		}
		refused("removed")
		if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, boltFile), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		refused("replaced")
		if err := errors.Join(os.RemoveAll(dir), os.Rename(dir+".away", dir)); err != nil {
			t.Fatal(err)
		}
		if err := change("c"); err != nil {
			t.Errorf("a change once the files are back: %v", err)
		}
		if r.State().NamespaceByName("b") != nil || r.State().NamespaceByName("c") == nil {
			t.Error("the state isn't what was answered")
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		if err := r.stop(); err != nil {
			t.Errorf("the end: %v", err)
		}
	})
}

type silentFuture chan struct{}

func (f silentFuture) Error() error { <-f; return nil }

// Raft never resolves some futures after the node has failed. Their callers must return anyway, or they would block the
// shutdown.
func TestFutureThatIsNeverResolved(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := &Node{log: slog.New(slog.DiscardHandler), failed: make(chan struct{}), closing: make(chan struct{})}
		f, answered := make(silentFuture), make(chan error, 1)
		go func() { answered <- n.awaitRaft(t.Context(), func() raft.Future { return f }) }()
		n.fail(errors.New("disk"))
		select {
		case err := <-answered:
			if !errors.Is(err, ErrStopped) {
				t.Errorf("answered %v", err)
			}
		case <-time.After(time.Minute):
			t.Error("it waits for ever")
		}
		close(f)
		n.raftCalls.Wait()
	})
}

// A refused RaiseFormat command must stay out of the log, where it would stop a node of an earlier release.
func TestFormatThatIsNotRaised(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r := run(t, testConfig(t, t.TempDir()))
		r.ready()
		term, _ := r.ReadyLeaderTerm()
		before := r.Status().LastLogIndex
		_, err := r.RaiseFormat(t.Context(), term, &raftfsm.RaiseFormat{Version: rpc.FormatNewest + 1}) // with a wrong revision of the cluster record
		if !errors.Is(err, &raftfsm.Error{Code: raftfsm.CodeConflict}) {
			t.Fatal(err)
		}
		_, err = r.Propose(t.Context(), &raftfsm.RaiseFormat{Version: rpc.FormatNewest + 1}, ProposeOptions{}) // as atoll upgrade finish does
		if !errors.Is(err, &raftfsm.Error{Code: raftfsm.CodeConflict}) {
			t.Fatal(err)
		}
		if after := r.Status().LastLogIndex; after != before {
			t.Errorf("the log went from %d to %d entries", before, after)
		}
		if err := r.stop(); err != nil {
			t.Fatal(err)
		}
	})
}

// With scaled timeouts the only voter must not wait for them at its start, which would take hours here.
func TestOnlyVoterLeadsAtOnce(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		for range 2 {
			c := testConfig(t, dir)
			c.TimeoutScale = 100_000
			r := run(t, c)
			r.ready()
			if err := r.stop(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A read that waits for an entry must not outlive the node, which applies nothing more.
func TestWaitAppliedEndsWithTheNode(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := run(t, testConfig(t, t.TempDir()))
		r.ready()
		n := r.Node // stop clears the field.
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- n.WaitApplied(ctx, 1000) }()
		if err := r.stop(); err != nil {
			t.Fatal(err)
		}
		if err := <-ended; !errors.Is(err, ErrStopped) {
			t.Errorf("the wait ends with %v", err)
		}
	})
}
