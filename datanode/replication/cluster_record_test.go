package replication

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// fakeMetadata is the metadata service of a group with automatic failover. Like metadata/control, it follows the rules of
// rpc/group, but it acts only when the test tells it to.
type fakeMetadata struct {
	began  time.Time
	record group.Record
	watch  group.Watch
	tells  sync.Mutex // Serializes the delivery of views.
	up     map[*node]bool
}

// newGroup starts a group with automatic failover. The first node is the primary, and all nodes are in the in-sync set.
func newGroup(t *testing.T, ids ...string) (c *cluster, nodes []*node) {
	return newGroupOn(t, func() vfs.FS { return nil }, ids...)
}

// newGroupOn is like newGroup, but calls disk for each node's filesystem. A nil result selects the default.
func newGroupOn(t *testing.T, disk func() vfs.FS, ids ...string) (c *cluster, nodes []*node) {
	c = newCluster(t)
	c.records = &fakeMetadata{began: time.Now(), up: make(map[*node]bool)}
	for _, id := range ids {
		nodes = append(nodes, c.add(id))
		if fs := disk(); fs != nil {
			nodes[len(nodes)-1].fs = fs
			makeDir(t, fs, nodes[len(nodes)-1].dir)
		}
	}
	c.change(func() {
		c.spaces = []*atollpb.Namespace{{Id: 1, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE}}
		r := group.Record{
			History: "h1", Epoch: c.revision, Epochs: []group.EpochStart{{Epoch: c.revision, Index: 1}}, MinInSync: 1,
			FailoverAfter: 600 * time.Millisecond, Failover: group.On, Revision: c.revision,
		}
		for _, id := range ids {
			r.Nodes = append(r.Nodes, group.Node{Member: group.Member{Node: id, Incarnation: id, Boot: "boot"}})
		}
		r.Primary = r.Nodes[0].Member
		r.InSync = []group.Member{r.Primary}
		c.put(r)
		c.records.watch = r.NewFailoverWatch(c.records.now())
	})
	for _, n := range nodes {
		c.up(n)
	}
	eventually(t, "the whole group to be in sync", func() bool { return nodes[0].writable() && len(c.record().InSync) == len(ids) })
	return c, nodes
}

// makeDir creates a directory and fsyncs it and its parents, so that it survives a power cut.
func makeDir(t *testing.T, fs vfs.FS, dir string) {
	must(t, fs.MkdirAll(dir, 0o755))
	for ; dir != "/"; dir = fs.PathDir(dir) {
		must(t, diskfile.SyncDir(fs, dir))
	}
	must(t, diskfile.SyncDir(fs, dir))
}

// put stores the group's record, and rebuilds c.group from it. The caller must hold c.mu.
func (c *cluster) put(r group.Record) {
	c.records.record = r
	g := &atollpb.Group{Id: testGroup, ModifiedRevision: r.Revision}
	r.WriteProto(g)
	c.group = g
}

func (r *fakeMetadata) now() time.Duration { return time.Since(r.began) + 1 }

func (c *cluster) record() group.Record {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.records.record
}

// up starts a node and registers it with the metadata service. The method down stops it.
func (c *cluster) up(n *node) {
	n.start()
	eventually(c.t, "node "+n.id+" to note its join", func() bool { return n.member.votes.sinceStart().Joined })
	c.register(n)
}

func (c *cluster) register(n *node) {
	c.mu.Lock()
	c.records.up[n] = true
	c.mu.Unlock()
	boot := n.member.BootID()
	c.changeRecord(func(r group.Record) (group.Record, error) {
		return r.Register(group.Node{Member: group.Member{Node: n.id, Incarnation: n.id, Boot: boot}}, c.revision), nil
	})
}

func (c *cluster) down(n *node) {
	c.records.tells.Lock() // Waits for any view that is being delivered.
	c.mu.Lock()
	delete(c.records.up, n)
	c.mu.Unlock()
	c.records.tells.Unlock() // Must precede stop, which waits for a primary that may be in changeGroup.
	n.stop()
}

// changeRecord commits a change of the group's record, and sends the new view to all running nodes.
func (c *cluster) changeRecord(f func(group.Record) (group.Record, error)) error {
	c.mu.Lock()
	c.revision++
	next, err := f(c.records.record)
	if err == nil && next.Revision == c.revision {
		if c.put(next); next.Epoch != c.records.watch.Epoch {
			c.records.watch = next.NewFailoverWatch(c.records.now())
		}
	}
	c.mu.Unlock()
	c.publishView()
	return err
}

func (c *cluster) publishView() {
	c.records.tells.Lock()
	defer c.records.tells.Unlock()
	c.mu.Lock()
	var nodes []*node
	for n := range c.records.up {
		nodes = append(nodes, n)
	}
	c.mu.Unlock()
	for _, n := range nodes {
		var a tenant.Assembler
		ch, err := a.Add(c.frame())
		if err == nil {
			_, err = n.views.Install(ch)
		}
		// At the end of the test, the nodes stop one by one.
		if err != nil && !errors.Is(err, tenant.ErrGap) && !errors.Is(err, context.Canceled) {
			c.t.Errorf("node %s gets no view: %v", n.id, err)
		}
	}
}

// lease implements Config.Lease.
func (c *cluster) lease(_ context.Context, r *atollpb.LeaseRequest) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next, ok := c.records.watch.GrantLease(c.records.record, r.GetEpoch(), c.records.now())
	c.records.watch = next
	return ok, nil
}

// changeGroup implements Config.ChangeGroup.
func (c *cluster) changeGroup(_ context.Context, r *atollpb.ChangeGroupRequest) (*atollpb.ChangeGroupResponse, error) {
	change := group.Change{Kind: group.Add, Revision: r.GetRecordRevision(), Member: group.MemberOf(r.GetMember())}
	if r.GetKind() == atollpb.GroupChangeKind_GROUP_CHANGE_KIND_REMOVE {
		change.Kind = group.Remove
	}
	if err := c.changeRecord(func(old group.Record) (group.Record, error) { return old.Apply(change, c.revision) }); err != nil {
		return &atollpb.ChangeGroupResponse{Refused: err.Error()}, nil
	}
	return &atollpb.ChangeGroupResponse{Revision: c.record().Revision}, nil
}

// fence makes the nodes promise to accept no more entries of the current epoch.
func (c *cluster) fence(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		epoch := c.record().Epoch
		p, err := n.member.FenceEpoch(context.Background(), &atollpb.PromiseRequest{ClusterId: "c", ToNodeId: n.id, GroupId: testGroup, Epoch: epoch})
		if err != nil || p.GetRefused() != "" {
			c.t.Fatalf("node %s promises nothing: %v, %v", n.id, p, err)
		}
		c.mu.Lock()
		c.records.watch = c.records.watch.RecordPromise(group.Promise{
			Member: group.MemberOf(p.GetMember()), Epoch: p.GetEpoch(), Log: group.Log{History: p.GetHistoryId(), Epochs: group.StartsOf(p.GetEpochs()), Last: p.GetLastIndex()},
			Restarted: p.GetRestarted(),
		})
		c.mu.Unlock()
	}
}

// choose begins a new epoch, whose primary is the fenced member with the most complete log. If gone is not nil, it is a node
// whose process has exited.
func (c *cluster) choose(gone *node) *node {
	c.t.Helper()
	c.mu.Lock()
	r := c.records
	if gone != nil {
		r.watch.Gone = gone.id == r.record.Primary.Node
	}
	next, change, ok := r.watch.ChoosePrimary(r.record, "", r.now())
	r.watch = next
	c.mu.Unlock()
	if !ok {
		c.t.Fatalf("nobody can lead: %+v, %+v", r.record, r.watch)
	}
	if err := c.changeRecord(func(old group.Record) (group.Record, error) { return old.Apply(change, c.revision) }); err != nil {
		c.t.Fatal(err)
	}
	return c.nodes[change.Member.Node]
}

// failover replaces the stopped primary gone with one of the others, and waits until that node accepts writes.
func (c *cluster) failover(gone *node, others ...*node) *node {
	c.t.Helper()
	c.fence(others...)
	n := c.choose(gone)
	eventually(c.t, "node "+n.id+" to lead", n.writable)
	return n
}

// run executes one transaction on key in namespace 1, like a session whose namespace has the durability d. The commit waits
// for the durability await.
func (n *node) run(key string, d, await store.Durability, write bool, f func(tx *store.Tx, db store.DB)) (index uint64, err error) {
	s := n.member.Store()
	in := s.Enter()
	if in == nil {
		return 0, store.ErrClosed
	}
	defer in.Leave()
	ns := s.Namespace(1)
	ns.SetDurability(d, n.views.Current().Revision())
	var tx store.Tx
	if !ns.Begin(&tx, store.TxOptions{Write: write, Hashes: []uint64{store.HashKey(0, []byte(key))}, Revision: n.views.Current().Revision()}) {
		return 0, errors.New("the key is locked")
	}
	defer tx.End()
	f(&tx, tx.DB(0))
	err = tx.Commit(await)
	return tx.LogIndex(), err
}

// retryWhile retries f for up to a minute while it returns the transient error passing.
func retryWhile(passing error, f func() error) error {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if err := f(); !errors.Is(err, passing) || time.Now().After(deadline) {
			return err
		}
	}
}

func (n *node) write(key, value string, d store.Durability) (uint64, error) {
	return n.writeAs(key, value, d, d)
}

// writeAs sets a key. It retries while the primary has no lease or is still waiting for its members, since such attempts write nothing.
func (n *node) writeAs(key, value string, d, await store.Durability) (index uint64, err error) {
	err = retryWhile(store.ErrPrimaryUnconfirmed, func() error {
		index, err = n.run(key, d, await, true, func(tx *store.Tx, db store.DB) {
			tx.Put(db, []byte(key), store.Row{Type: store.TypeString, Data: []byte(value)})
		})
		return err
	})
	return index, err
}

// read returns a key's value. It retries in order to wait longer than commitWaitMax for the members, which may need a save
// or a full sync before they follow a new primary.
func (n *node) read(key string, d store.Durability) (value string, err error) {
	err = retryWhile(store.ErrMaybe, func() error {
		_, err := n.run(key, d, d, false, func(tx *store.Tx, db store.DB) {
			r, _ := tx.Get(db, []byte(key))
			value = string(r.Data)
		})
		return err
	})
	return value, err
}

// inSync reports whether the in-sync set consists of exactly these nodes.
func (c *cluster) inSync(nodes ...*node) bool {
	r := c.record()
	return len(r.InSync) == len(nodes) && !slices.ContainsFunc(nodes, func(n *node) bool {
		return !slices.ContainsFunc(r.InSync, func(m group.Member) bool { return m.Node == n.id })
	})
}
