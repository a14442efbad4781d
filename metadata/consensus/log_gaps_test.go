package consensus

import (
	"bytes"
	"errors"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/rpc"
)

// cut deletes entries of a stopped node's log.
func cut(t *testing.T, dir string, from, to uint64) {
	t.Helper()
	store, _, err := openStore(machine.Machine{}, dir)
	if err == nil {
		err = errors.Join(store.DeleteRange(from, to), store.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// logRanges returns the index ranges in a stopped node's log.
func logRanges(t *testing.T, dir string) indexRanges {
	t.Helper()
	c, err := checkPages(filepath.Join(dir, boltFile))
	if err != nil {
		t.Fatal(err)
	}
	return c.ranges
}

// Release c6888c0 leaves a gap below the newest snapshot after it has installed a snapshot from the leader. The next
// start removes that gap. A gap above the snapshot is damage.
func TestHolesInTheLog(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir, logs := usedDirectory(t)
		newest, err := newestSnapshot(machine.Machine{}, filepath.Join(dir, snapshotsDir, snapshotsDir))
		if err != nil || newest.index == 0 {
			t.Fatal(newest, err)
		}
		at, last := newest.index, uint64(0)
		for index := range logs {
			last = max(last, index)
		}
		want, err := Salvage(dir)
		if err != nil {
			t.Fatal(err)
		}
		cut(t, dir, at-2, at)
		if has := logRanges(t, dir); len(has) != 2 {
			t.Fatalf("the log has %v: there is no hole", has)
		}
		if _, found := check(t, dir); len(found) > 0 {
			t.Errorf("a hole below the snapshot is found: %+v", found)
		}
		if state, err := Salvage(dir); err != nil || state.Revision() != want.Revision() {
			t.Errorf("salvaged with a hole: %v, %v", state, err)
		}
		r := run(t, testConfig(t, dir))
		r.ready()
		if got := r.State().NamespaceByName("ns39"); got == nil {
			t.Error("the last namespace is lost")
		}
		if err := r.stop(); err != nil {
			t.Fatal(err)
		}
		if has := logRanges(t, dir); len(has) != 1 || has[0].first != at+1 || has[0].last < last {
			t.Errorf("after a start the log has %v, the snapshot ends at %d, the log ended at %d", has, at, last)
		}

		cut(t, dir, at+3, at+4)
		if _, found := check(t, dir); !slices.ContainsFunc(found, func(f Finding) bool { return strings.Contains(f.What, "lacks entries") }) {
			t.Errorf("a hole above the snapshot: found %+v", found)
		}
		if _, err := Salvage(dir); !errors.Is(err, ErrDamage) {
			t.Errorf("salvaged with a hole above the snapshot: %v", err)
		}
		if n, err := Open(testConfig(t, dir)); !errors.Is(err, ErrDamage) {
			t.Errorf("opened with a hole above the snapshot: %v, %v", n, err)
		}
	})
}

// Iteration ends even at the highest possible index, which a damaged key may hold.
func TestIndexRanges(t *testing.T) {
	t.Parallel()
	var has indexRanges
	for _, index := range []uint64{3, 4, 7, 1<<64 - 2, 1<<64 - 1} {
		has.add(index)
	}
	if got := slices.Collect(has.entries()); len(has) != 3 || len(got) != 5 || got[4] != 1<<64-1 {
		t.Errorf("%v yields %v", has, got)
	}
	for _, tt := range []struct {
		has      indexRanges
		snapshot uint64
		valid    bool
	}{
		{nil, 0, true}, {nil, 9, true}, {indexRanges{{1, 5}}, 0, true}, {indexRanges{{2, 5}}, 0, false}, {indexRanges{{2, 5}}, 1, true},
		{indexRanges{{1, 5}}, 9, true}, {indexRanges{{1, 5}, {10, 12}}, 9, true}, {indexRanges{{1, 5}, {10, 12}}, 8, false},
		{indexRanges{{1, 5}, {7, 8}, {10, 12}}, 9, true}, {indexRanges{{1, 5}, {7, 8}, {10, 12}}, 7, false}, {indexRanges{{1, 5}, {7, 12}}, 9, true},
	} {
		if err := tt.has.checkContiguous(tt.snapshot); (err == nil) != tt.valid {
			t.Errorf("%v behind a snapshot at %d: %v", tt.has, tt.snapshot, err)
		}
	}
}

// leader is a fake Raft leader with one follower.
type leader struct {
	t         *testing.T
	transport retryingTransport
	follower  *Node
}

// follow opens a follower that accepts entries from the returned leader, and starts no election.
func follow(t *testing.T, dir string) *leader {
	t.Helper()
	c := testConfig(t, dir)
	c.Join = []string{"127.0.0.1:1"}
	n, err := Open(c)
	if err == nil {
		err = n.updateIdentity(func(id *identity) { id.ClusterID = "c1" })
	}
	if err != nil {
		t.Fatal(err)
	}
	l := hosttest.Listen(t, "127.0.0.1:0")
	mux := rpc.Split(l)
	stream := newStream(mux.RaftListener(), "127.0.0.1:1", func() string { return "c1" })
	stream.connect = hosttest.DialRaft
	le := &leader{t, retryingTransport{pinnedTransport{raft.NewNetworkTransport(stream, 1, 10*time.Second, nil)}}, n}
	t.Cleanup(func() {
		if err := errors.Join(le.transport.Close(), mux.Close()); err != nil && !errors.Is(err, net.ErrClosed) {
			t.Error(err)
		}
	})
	return le
}

func (l *leader) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte("127.0.0.1:1")}
}

// append sends the entries first to last of term, which follow an entry of prevTerm. It reports whether the follower
// accepted them.
func (l *leader) append(prevTerm, term, first, last uint64) bool {
	l.t.Helper()
	r := &raft.AppendEntriesRequest{RPCHeader: l.header(), Term: term, PrevLogEntry: first - 1, PrevLogTerm: prevTerm}
	for i := first; i <= last; i++ {
		r.Entries = append(r.Entries, &raft.Log{Index: i, Term: term, Type: raft.LogNoop})
	}
	var response raft.AppendEntriesResponse
	if err := l.transport.AppendEntries("meta1", raft.ServerAddress(l.follower.config.ClusterAddr), r, &response); err != nil {
		l.t.Fatal(err)
	}
	return response.Success
}

// install sends a snapshot that ends at an entry.
func (l *leader) install(state []byte, term, index uint64) {
	l.t.Helper()
	r := &raft.InstallSnapshotRequest{
		RPCHeader: l.header(), SnapshotVersion: raft.SnapshotVersionMax, Term: term, LastLogIndex: index, LastLogTerm: term, Size: int64(len(state)),
		Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "leader", Address: "127.0.0.1:1"}}}), ConfigurationIndex: 1,
	}
	var response raft.InstallSnapshotResponse
	err := l.transport.InstallSnapshot("meta1", raft.ServerAddress(l.follower.config.ClusterAddr), r, &response, bytes.NewReader(state))
	if err != nil || !response.Success {
		l.t.Fatal(err, response)
	}
}

func (l *leader) close() {
	l.t.Helper()
	if err := l.follower.Close(); err != nil {
		l.t.Fatal(err)
	}
}

// A follower that has caught up from a snapshot has a log without gaps, and can restart whenever it was stopped.
func TestCaughtUpBySnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		state, at := backupOf(t)
		for _, entries := range []uint64{0, 3} { // entries after the snapshot when the follower stops
			dir := t.TempDir()
			l := follow(t, dir)
			if !l.append(0, 1, 1, 20) {
				t.Fatal("it takes no entries")
			}
			l.install(state, 2, at)
			if entries > 0 && !l.append(2, 2, at+1, at+entries) {
				t.Fatal("it takes no entries behind the snapshot")
			}
			l.close()
			var want indexRanges // no entry from before the snapshot may remain, since a leader would replicate it
			if entries > 0 {
				want = indexRanges{{at + 1, at + entries}}
			}
			if has := logRanges(t, dir); !slices.Equal(has, want) {
				t.Errorf("%d entries behind a snapshot at %d: the log has %v, not %v", entries, at, has, want)
			}
			if _, found := check(t, dir); len(found) > 0 {
				t.Errorf("%d entries behind the snapshot: found %+v", entries, found)
			}
			l = follow(t, dir)
			if l.follower.State().NamespaceByName("acme") == nil || !l.append(2, 2, at+entries+1, at+entries+5) {
				t.Errorf("%d entries behind the snapshot: it doesn't go on after a start", entries)
			}
			l.close()
			if has := logRanges(t, dir); len(has) != 1 || has[0] != (indexRange{at + 1, at + entries + 5}) {
				t.Errorf("%d entries behind a snapshot at %d: after a start the log has %v", entries, at, has)
			}
		}
	})
}

// When a follower installs a snapshot, it keeps the later entries that it has acknowledged.
func TestSnapshotBelowTheEndOfTheLog(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		state, at := backupOf(t)
		dir := t.TempDir()
		l := follow(t, dir)
		if !l.append(0, 1, 1, at+10) {
			t.Fatal("it takes no entries")
		}
		l.install(state, 1, at)
		if !l.append(1, 1, at+11, at+12) {
			t.Error("it takes no entry behind its last one")
		}
		l.close()
		if has := logRanges(t, dir); len(has) != 1 || has[0].last != at+12 {
			t.Errorf("the log has %v", has)
		}
	})
}

// A former leader holds entries that were never committed. If a snapshot ends among them, Raft rejects all later
// entries, because it caches the end of the log. So the follower drops its log, and accepts the entries after a
// restart.
func TestSnapshotAmongUncommittedEntries(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		state, at := backupOf(t)
		for _, beyond := range []uint64{0, 3} {
			dir := t.TempDir()
			l := follow(t, dir)
			if !l.append(0, 1, 1, at+beyond) {
				t.Fatal("it takes no entries")
			}
			l.install(state, 2, at)
			if err := l.follower.stopError(); !errors.Is(err, errDiverged) {
				t.Errorf("%d entries beyond: it has stopped with %v", beyond, err)
			}
			l.close()
			l = follow(t, dir)
			if !l.append(2, 2, at+1, at+5) {
				t.Errorf("%d entries beyond: it doesn't go on after a start", beyond)
			}
			l.close()
			if has := logRanges(t, dir); len(has) != 1 || has[0] != (indexRange{at + 1, at + 5}) {
				t.Errorf("%d entries beyond: the log has %v", beyond, has)
			}
		}
	})
}

// A failed append may leave entries in the file. The next append replaces all of them.
func TestAppendAfterARefusedOne(t *testing.T) {
	t.Parallel()
	store := raft.NewInmemStore()
	if err := store.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}, {Index: 3, Term: 1}, {Index: 4, Term: 1}}); err != nil {
		t.Fatal(err)
	}
	if err := (gapless{store}).StoreLog(&raft.Log{Index: 2, Term: 2}); err != nil {
		t.Fatal(err)
	}
	if last, err := store.LastIndex(); err != nil || last != 2 {
		t.Errorf("the log ends at %d: %v", last, err)
	}
}
