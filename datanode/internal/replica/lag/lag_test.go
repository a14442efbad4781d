package lag

import (
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

const step = 50 * time.Millisecond

// speed is how many entries a replica writes and fsyncs in one step. The primary appends 10.
type speed struct {
	writes, syncs uint64
	silent        bool
}

var (
	fast    = speed{writes: 1000, syncs: 1000}
	slow    = speed{writes: 3, syncs: 1000}
	noSyncs = speed{writes: 1000}
	silent  = speed{silent: true}
)

// model is a primary with two replicas, whose requests to change the in-sync set are committed at once.
type model struct {
	t        *testing.T
	tracker  Tracker
	primary  group.Primary
	durable  bool
	removals int
}

func newModel(t *testing.T) *model {
	r := group.Record{MinInSync: 2}
	for _, id := range []string{"a", "b", "c"} {
		r.InSync = append(r.InSync, group.Member{Node: id})
		r.Nodes = append(r.Nodes, group.Node{Member: group.Member{Node: id}})
	}
	r.Primary = r.InSync[0]
	return &model{t: t, primary: group.Primary{Self: r.Primary, Known: r, Peers: []group.Peer{{Member: r.InSync[1]}, {Member: r.InSync[2]}}}}
}

// run lets time pass, with a speed for each replica.
func (m *model) run(d time.Duration, speeds ...speed) {
	for range d / step {
		p := m.primary.RecordLocalWrite(m.primary.Last+10, m.primary.Last+10)
		for i, peer := range p.Peers {
			written := min(p.Last, peer.Written+speeds[i].writes)
			p = p.RecordAck(peer.Member, written, min(written, peer.Synced+speeds[i].syncs), 1)
			if speeds[i].silent {
				p = p.MarkUnresponsive(peer.Member)
			}
		}
		var requested uint64
		if m.durable {
			requested = p.Last
		}
		p, change, ask := m.tracker.Advance(step, p, requested).NextInSyncChange()
		if ask {
			record, err := p.Known.Apply(change, p.Known.Revision+1)
			if err != nil {
				m.t.Fatal(err)
			}
			p = p.UpdateRecord(record)
		}
		if change.Kind == group.Remove {
			m.removals++
		}
		m.primary = p
	}
}

func (m *model) requireAwaited(want ...string) {
	m.t.Helper()
	var got []string
	for _, peer := range m.primary.Peers {
		if isAwaited(m.primary, peer.Member) {
			got = append(got, peer.Member.Node)
		}
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("after %v the primary waits for %v, want %v", m.tracker.now, got, want)
	}
}

func TestWhoIsRemoved(t *testing.T) {
	for name, tt := range map[string]struct {
		b, c               speed
		durable, throttled bool
		want               []string
	}{
		"one is slow":              {b: fast, c: slow, want: []string{"b"}},
		"both are slow":            {b: slow, c: slow, want: []string{"b", "c"}, throttled: true},
		"both have stopped":        {want: []string{"b", "c"}},
		"slow beside silent":       {b: slow, c: silent, want: []string{"b"}, throttled: true},
		"requested fsyncs hang":    {b: fast, c: noSyncs, durable: true, want: []string{"b"}},
		"fsyncs are not requested": {b: fast, c: noSyncs, want: []string{"b", "c"}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t)
			m.durable = tt.durable
			for _, d := range []time.Duration{3 * time.Second, time.Minute} {
				m.run(d, tt.b, tt.c)
				m.requireAwaited(tt.want...)
			}
			if excess := m.tracker.ExcessBacklog(); excess > 0 != tt.throttled {
				t.Errorf("the excess backlog is %v", excess)
			}
		})
	}
}

func TestPendingAdditionLags(t *testing.T) {
	m := newModel(t)
	m.run(time.Second, fast, fast)
	m.run(5*time.Second, fast, silent)
	m.run(time.Second, fast, noSyncs)
	m.requireAwaited("b", "c")
	m.run(lagMax, fast, noSyncs)
	m.requireAwaited("b")
}

func TestFlappingLink(t *testing.T) {
	for name, bad := range map[string]speed{"slow": slow, "silent": silent} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t)
			for range 10 {
				m.run(30*time.Second, fast, fast)
				m.run(30*time.Second, fast, bad)
			}
			if m.removals > 7 {
				t.Errorf("%d removals in ten minutes", m.removals)
			}
			m.run(forgiveAfter, fast, fast)
			m.requireAwaited("b", "c")
			m.run(5*time.Second, fast, slow)
			m.run(probationMin+time.Second, fast, fast)
			m.requireAwaited("b", "c")
		})
	}
}

func TestProbationIsWaived(t *testing.T) {
	for name, other := range map[string]speed{"slow": slow, "silent": silent} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t)
			m.run(5*time.Second, fast, slow)
			m.run(time.Second, fast, fast)
			m.requireAwaited("b")
			m.run(4*time.Second, other, fast)
			m.requireAwaited("c")
		})
	}
}

func TestStandbysDoNotSlowDownWrites(t *testing.T) {
	m := newModel(t)
	m.primary.Known.MinInSync = 1
	m.primary.Known = m.primary.Known.MarkStandbys(func(node string) bool { return node != "a" }, 1)
	m.run(10*time.Second, slow, slow)
	if excess := m.tracker.ExcessBacklog(); excess != 0 {
		t.Errorf("slow standbys cause a backlog of %s", excess)
	}
}

func TestAdmitDistant(t *testing.T) {
	for _, standby := range []bool{true, false} {
		m := newModel(t)
		p := m.primary
		p.Known.InSync = p.Known.InSync[:1]
		p.Known.Nodes[1].Standby = standby
		near, far := p.Peers[0].Member, p.Peers[1].Member
		for range 30 {
			p = m.tracker.Advance(step, p.RecordLocalWrite(p.Last+10, p.Last+10), 0)
		}
		p = m.tracker.AdmitDistant(p.RecordAck(near, 280, 280, 1).RecordAck(far, 100, 100, 1))
		// A replica that is merely ahead of the new one still lacks acknowledged entries.
		p, change, ask := p.RecordAck(far, 290, 290, 1).NextInSyncChange()
		want := []group.Ask{{Member: near, Needs: 300}}
		if standby {
			want = nil
		}
		if ask || !slices.Equal(p.Asked, want) {
			t.Errorf("standby %t: awaits %+v, and requests %+v", standby, p.Asked, change)
		}
	}
}
