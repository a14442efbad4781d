package raftfsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// drawCommand draws a command from a small set of names and ids, so that commands often affect the same records.
func drawCommand(t *rapid.T, i int) Command {
	name := rapid.SampledFrom([]string{"a", "b", "c", "__x", ""})
	id := rapid.Uint64Range(1, 40)
	node := rapid.SampledFrom([]string{"n1", "n2", "n3"})
	inc := rapid.SampledFrom([]string{"i1", "i1", "i1", "i2"})
	newToken := func() NewToken {
		k := token(fmt.Sprintf("t%d", rapid.IntRange(0, 12).Draw(t, "token")))
		k.Role = rapid.SampledFrom([]atollpb.Role{1, 2, 2, 3, 4, 5, 6}).Draw(t, "role")
		return k
	}
	ref := func() TokenRef {
		return TokenRef{ID: fmt.Sprintf("t%d", rapid.IntRange(0, 12).Draw(t, "token")), NamespaceID: rapid.SampledFrom([]uint64{0, 0, 0, 2}).Draw(t, "of")}
	}
	if c := drawSettings(t, newToken, ref); c != nil {
		return c
	}
	if c := drawGroups(t); c != nil {
		return c
	}
	if c := drawSignIn(t); c != nil {
		return c
	}
	if c := drawEnrolment(t); c != nil {
		return c
	}
	switch rapid.IntRange(1, 30).Draw(t, "command") {
	case 1:
		return &SetMetadataNodes{Nodes: []MetadataNode{{ID: node.Draw(t, "id"), Incarnation: inc.Draw(t, "incarnation"), ClusterAddr: "x:1"}}, ExpectedRevision: id.Draw(t, "rev")}
	case 2, 18, 19:
		c := &CreateNamespace{Name: name.Draw(t, "name"), Durability: atollpb.Durability(rapid.IntRange(0, 5).Draw(t, "durability"))}
		for range rapid.IntRange(0, 2).Draw(t, "tokens") {
			c.Tokens = append(c.Tokens, newToken())
		}
		return c
	case 3:
		return &UpdateNamespace{ID: id.Draw(t, "ns"), Durability: atollpb.Durability(rapid.IntRange(0, 5).Draw(t, "durability"))}
	case 4, 20:
		return &DeleteNamespace{ID: id.Draw(t, "ns"), PurgeAtMs: rapid.Int64Range(0, 60).Draw(t, "purge")}
	case 5:
		return &CreateToken{NamespaceID: id.Draw(t, "ns"), Token: newToken(), Restore: rapid.Bool().Draw(t, "restore")}
	case 6:
		return &RevokeToken{TokenRef: ref()}
	case 7:
		return &ReplaceTokens{NamespaceID: id.Draw(t, "ns"), Token: newToken()}
	case 8, 9:
		c := register(node.Draw(t, "node"))
		c.Incarnation, c.NewHistoryID = inc.Draw(t, "incarnation"), fmt.Sprintf("h%d", i)
		c.FormatVersion = rapid.SampledFrom([]uint64{0, rpc.FormatNewest}).Draw(t, "reads")
		return c
	case 10:
		return &RemoveNode{ID: node.Draw(t, "node")}
	case 11:
		return &ReportPurged{NodeID: node.Draw(t, "node"), Incarnation: inc.Draw(t, "incarnation"), Namespaces: []uint64{id.Draw(t, "ns")}}
	case 12:
		return &DropTombstones{IDs: []uint64{id.Draw(t, "ns"), id.Draw(t, "ns")}}
	case 13:
		return &BeginEpoch{NodeID: node.Draw(t, "node"), Incarnation: "i1", HistoryID: fmt.Sprintf("h%d", id.Draw(t, "history")), Epoch: id.Draw(t, "epoch")}
	case 14:
		return &BeginPromotion{Target: node.Draw(t, "node")}
	case 15:
		return &CompletePromotion{PromotionRevision: id.Draw(t, "rev"), TargetIncarnation: "i1", FinalIndex: id.Draw(t, "index")}
	case 16:
		return &AbortPromotion{PromotionRevision: id.Draw(t, "rev")}
	case 21:
		k := newToken()
		k.Role = atollpb.Role(rapid.IntRange(2, 3).Draw(t, "role"))
		return &RestoreCluster{
			MetadataHistoryID: fmt.Sprintf("m%d", id.Draw(t, "lineage")), AdminToken: k,
			MetadataNode: MetadataNode{ID: node.Draw(t, "id"), Incarnation: inc.Draw(t, "incarnation"), ClusterAddr: "x:1"},
			GraceUntilMs: rapid.Int64Range(0, 60).Draw(t, "grace"),
		}
	case 22:
		c := saveCommand() // refused: the state is a cluster's
		c.NodeID, c.Incarnation = node.Draw(t, "id"), inc.Draw(t, "incarnation")
		return c
	case 27:
		return &RecordWrittenBack{NodeID: node.Draw(t, "id"), Namespaces: make([]WrittenBack, rapid.IntRange(0, 13).Draw(t, "namespaces"))}
	case 28:
		return &ScheduleBackups{
			Place: rapid.SampledFrom([]string{"", "/b", "s3://h/b"}).Draw(t, "place"), EveryMs: rapid.SampledFrom([]int64{0, 60_000, 3_600_000}).Draw(t, "every"),
			KeepLast: rapid.Uint64Range(0, 2).Draw(t, "last"), KeepDaily: rapid.Uint64Range(0, 2).Draw(t, "daily"),
		}
	case 30:
		return &RecordRequest{Operation: name.Draw(t, "operation"), Details: []RequestDetail{{Record: "node", ID: node.Draw(t, "node"), Field: "field", Value: "value"}}}
	case 29:
		return &RecordAccess{NamespaceID: id.Draw(t, "ns"), What: name.Draw(t, "what")}
	case 25:
		return &RecordFlushes{Flushes: make([]Flushes, rapid.IntRange(0, 13).Draw(t, "flushes"))}
	case 26:
		return &RestoreNamespace{Source: "a", ID: id.Draw(t, "ns") - 1, Name: rapid.SampledFrom([]string{"a", "b", "c", "!"}).Draw(t, "name"), AtMs: 7, Only: "k*"}
	case 24:
		return &UpdateCluster{RequireToken: Switch(rapid.IntRange(0, 3).Draw(t, "require")), DefaultDurability: atollpb.Durability(rapid.IntRange(0, 5).Draw(t, "durability"))}
	case 23:
		c := &RaiseFormat{Version: rapid.Uint64Range(1, rpc.FormatNewest).Draw(t, "version"), ClusterRevision: id.Draw(t, "rev")}
		if rapid.Bool().Draw(t, "asked") {
			c.Nodes = []AskedNode{{"n1", "i1", id.Draw(t, "rev")}}
		}
		return c
	default:
		return &ForcePromotion{Target: node.Draw(t, "node"), NewHistoryID: fmt.Sprintf("h%d", i)}
	}
}

// drawSettings draws a command about settings, graces and rotations in a third of the cases, and nil otherwise.
func drawSettings(t *rapid.T, newToken func() NewToken, ref func() TokenRef) Command {
	id, name := rapid.Uint64Range(1, 40), rapid.SampledFrom([]string{"", "", "a", "b", "c"})
	labels, limits := []SetLabel{}, []SetLimit{}
	for range rapid.IntRange(0, 2).Draw(t, "labels") {
		labels = append(labels, SetLabel{
			Key: rapid.SampledFrom([]string{"env", "team", "!"}).Draw(t, "key"), Value: rapid.SampledFrom([]string{"", "x"}).Draw(t, "value"),
			Remove: rapid.Bool().Draw(t, "remove"),
		})
	}
	for range rapid.IntRange(0, 2).Draw(t, "limits") {
		limits = append(limits, SetLimit{LimitKind(rapid.IntRange(1, 9).Draw(t, "kind")), rapid.Uint64Range(0, 2).Draw(t, "soft"), rapid.Uint64Range(0, 2).Draw(t, "hard")})
	}
	onOff := func() Switch { return Switch(rapid.IntRange(0, 2).Draw(t, "switch")) }
	eviction := atollpb.EvictionPolicy(rapid.SampledFrom([]int{0, 0, 0, 1, 7, 8}).Draw(t, "eviction"))
	switch rapid.IntRange(1, 22).Draw(t, "settings") {
	case 1:
		return &CreateNamespace{Name: name.Draw(t, "name"), Labels: labels, Limits: limits, Eviction: eviction}
	case 2:
		return &UpdateNamespace{ID: id.Draw(t, "ns"), Name: name.Draw(t, "name"), Labels: labels, Limits: limits, Suspended: onOff(), ReadOnly: onOff(), IgnoreSelect: onOff(), SetNotify: rapid.Bool().Draw(t, "notify"), NotifyEvents: rapid.SampledFrom([]string{"", "KEA", "?"}).Draw(t, "events"), SetEviction: rapid.Bool().Draw(t, "set eviction"), Eviction: eviction}
	case 3:
		c := &UndeleteNamespace{ID: id.Draw(t, "ns"), Name: name.Draw(t, "name")}
		if rapid.Bool().Draw(t, "first") {
			c.Tokens = []NewToken{newToken()}
		}
		return c
	case 4:
		return &PurgeNamespace{ID: id.Draw(t, "ns")}
	case 5:
		return &EndGrace{IDs: []uint64{id.Draw(t, "ns"), id.Draw(t, "ns"), id.Draw(t, "ns")}}
	case 6:
		return &RotateToken{TokenRef: ref(), Token: newToken(), OverlapMs: rapid.Uint64Range(0, 9).Draw(t, "overlap")}
	case 7:
		return &UpdateToken{TokenRef: ref(), SetLabel: rapid.Bool().Draw(t, "set"), Label: "l", SetExpiry: rapid.Bool().Draw(t, "expires"), ExpiresMs: rapid.Int64Range(0, 60).Draw(t, "at"),
			SetRules: rapid.Bool().Draw(t, "set rules"), Rules: "-flushall"}
	}
	return nil
}

func dump(t fataler, s *State) []byte {
	var b bytes.Buffer
	if err := s.WriteSnapshot(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

type fataler interface{ Fatal(...any) }

// model is a view that is built only from deltas.
type model struct {
	revision   uint64
	cluster    *atollpb.ClusterInfo
	namespaces map[uint64]*atollpb.Namespace
	tokens     map[string]*atollpb.Token
	nodes      map[string]*atollpb.Node
	groups     map[uint32]*atollpb.Group
}

func newModel() *model {
	return &model{
		namespaces: map[uint64]*atollpb.Namespace{}, tokens: map[string]*atollpb.Token{},
		nodes: map[string]*atollpb.Node{}, groups: map[uint32]*atollpb.Group{},
	}
}

func (v *model) apply(d *atollpb.ViewFrame) {
	if d.Cluster != nil {
		v.cluster = d.Cluster
	}
	merge(v.namespaces, d.RemovedNamespaces, d.Namespaces, (*atollpb.Namespace).GetId)
	merge(v.tokens, d.RemovedTokens, d.Tokens, (*atollpb.Token).GetId)
	merge(v.nodes, d.RemovedNodes, d.Nodes, (*atollpb.Node).GetId)
	merge(v.groups, d.RemovedGroups, d.Groups, (*atollpb.Group).GetId)
	v.revision = d.Revision
}

// merge applies the puts before the removals, so that the model diverges if a delta lists an id in both.
func merge[K comparable, M any](into map[K]M, removed []K, put []M, id func(M) K) {
	for _, m := range put {
		into[id(m)] = m
	}
	for _, k := range removed {
		delete(into, k)
	}
}

// stateModel builds a model from a state, using the state's query methods.
func stateModel(s *State) *model {
	v := newModel()
	v.revision, v.cluster = s.Revision(), s.Cluster()
	for n := range s.AllNamespaces() {
		v.namespaces[n.Id] = n
	}
	for k := range s.AllTokens() {
		v.tokens[k.Id] = k
	}
	for n := range s.Nodes() {
		v.nodes[n.Id] = n
	}
	for g := range s.Groups() {
		v.groups[g.Id] = g
	}
	return v
}

func sameMessage[M proto.Message](a, b M) bool { return proto.Equal(a, b) }

func (v *model) equal(o *model) bool {
	return v.revision == o.revision && proto.Equal(v.cluster, o.cluster) &&
		maps.EqualFunc(v.namespaces, o.namespaces, sameMessage) && maps.EqualFunc(v.tokens, o.tokens, sameMessage) &&
		maps.EqualFunc(v.nodes, o.nodes, sameMessage) && maps.EqualFunc(v.groups, o.groups, sameMessage)
}

// checkIndexes checks that the state's indexes are consistent with each other.
func checkIndexes(t *rapid.T, s *State) {
	checkNamespaces(t, s)
	checkCounts(t, s)
	byNamespace := 0
	for k := range s.AllTokens() {
		if s.TokenByHash(k.Hash) != k || !isActive(s.Namespace(k.NamespaceId)) {
			t.Fatalf("token %v is not found, or has no namespace", k)
		}
	}
	for n := range s.AllNamespaces() {
		for range s.Tokens(n.Id) {
			byNamespace++
		}
	}
	tokens := 0
	for range s.AllTokens() {
		tokens++
	}
	if tokens != byNamespace {
		t.Fatalf("%d tokens, %d by namespace", tokens, byNamespace)
	}
}

// checkCounts compares the counts that commands maintain with the records.
func checkCounts(t *rapid.T, s *State) {
	active, replicated := 0, map[uint32]int{}
	for n := range s.Namespaces("") {
		active++
		replicated[ReplicatedIn(n)]++
	}
	for g := range s.Groups() {
		if s.NamespaceCount() != active || s.ReplicatedNamespaceCount(g.Id) != replicated[g.Id] {
			t.Fatalf("the counts are %+v, want %d and %v", s.counts, active, replicated)
		}
	}
}

// checkNamespaces checks the indexes of active namespaces, namespaces in their grace period, and tombstones.
func checkNamespaces(t *rapid.T, s *State) {
	names, active := 0, 0
	for n := range s.Namespaces("") {
		names++
		if s.Namespace(n.Id) != n || s.NamespaceByName(n.Name) != n {
			t.Fatalf("namespace %v is not found", n)
		}
	}
	for n := range s.AllNamespaces() {
		if isActive(n) {
			active++
		} else if s.NamespaceByName(n.Name).GetId() == n.Id {
			t.Fatalf("deleted %v is found by name", n)
		}
	}
	var deleted []uint64
	for n := range s.DeletedNamespaces(0) {
		deleted = append(deleted, n.Id)
	}
	dead, grace, due := slices.Collect(s.Tombstones()), slices.Collect(s.NamespacesInGracePeriod(0)), slices.Collect(s.NamespacesByPurgeTime())
	byTime := func(a, b *atollpb.Namespace) int { return cmp.Compare(a.PurgeAtMs, b.PurgeAtMs) }
	if len(deleted) != len(dead)+len(grace) || len(due) != len(grace) || !slices.IsSorted(deleted) || !slices.IsSortedFunc(due, byTime) {
		t.Fatalf("deleted %v, tombstones %v, in grace %v, due %v", deleted, dead, grace, due)
	}
	for _, n := range dead {
		if !isTombstone(n) || n.DeletedRevision == 0 || n.PurgeAtMs != 0 {
			t.Fatalf("tombstone %v", n)
		}
	}
	for _, n := range grace {
		if !inGrace(n) || n.PurgeAtMs == 0 || len(n.PurgedBy) > 0 {
			t.Fatalf("in grace %v", n)
		}
	}
	if names != active {
		t.Fatalf("%d names of %d namespaces", names, active)
	}
}

// Applying all commands gives the same state as applying a prefix, restoring its snapshot and applying the rest. The feed's
// deltas reproduce the state, and two state machines produce identical bytes.
func TestEveryPrefixRestores(t *testing.T) {
	commandsMax := sizetest.Pick(t, 15, 40)
	rapid.Check(t, func(t *rapid.T) {
		whole, err := New()
		if err != nil {
			t.Fatal(err)
		}
		commands := [][]byte{}
		outcomes := [][]byte{}
		view := newModel()
		n := rapid.IntRange(1, commandsMax).Draw(t, "n")
		begin := initCluster()
		begin.FormatVersion = rapid.Uint64Range(0, rpc.FormatNewest).Draw(t, "format")
		for i := range n {
			p := Proposal{Command: begin, TimeMs: int64(i)}
			if i > 0 {
				if p.Command = drawMove(t, whole.State()); p.Command == nil {
					p.Command = drawGroup(t, whole.State())
				}
				if p.Command == nil {
					p.Command = drawCommand(t, i)
				}
				p.RequestID = rapid.SampledFrom([]string{"", "", "r1", "r2"}).Draw(t, "request")
				p.Digest = DigestOf(rapid.SampledFrom([]string{"d1", "d1", "d2"}).Draw(t, "digest"))
			}
			data, err := whole.Encode(p)
			if errors.Is(err, &Error{Code: CodeUpgradePending}) && whole.State().Format() < rpc.FormatNewest {
				p.Command = &EndGrace{}
				data, err = whole.Encode(p)
			}
			if err != nil {
				t.Fatal(err)
			}
			out, err := whole.Apply(uint64(i+1), data)
			if err != nil {
				t.Fatal(err)
			}
			commands, outcomes = append(commands, data), append(outcomes, EncodeOutcome(out))
			deltas, ok := whole.Feed().Since(view.revision)
			if !ok || len(deltas) > 1 {
				t.Fatalf("%d deltas, %v", len(deltas), ok)
			}
			for _, d := range deltas {
				view.apply(d)
			}
			if !view.equal(stateModel(whole.State())) {
				t.Fatalf("after %T the deltas give another state", p.Command)
			}
			checkIndexes(t, whole.State())
			checkRecords(t, whole.State())
		}
		want := dump(t, whole.State())
		for k := range n + 1 {
			checkPrefix(t, commands, outcomes, k, want)
		}
	})
}

func checkPrefix(t *rapid.T, commands, outcomes [][]byte, k int, want []byte) {
	f, err := New()
	if err != nil {
		t.Fatal(err)
	}
	apply := func(from, to int) {
		for i := from; i < to; i++ {
			out, err := f.Apply(uint64(i+1), commands[i])
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(EncodeOutcome(out), outcomes[i]) {
				t.Fatalf("restored at %d, command %d has another outcome: %+v", k, i, out)
			}
		}
	}
	apply(0, k)
	snapshot := dump(t, f.State())
	if f, err = New(); err != nil {
		t.Fatal(err)
	}
	if err := f.Restore(bytes.NewReader(snapshot)); err != nil {
		t.Fatal(err)
	}
	if again := dump(t, f.State()); !bytes.Equal(again, snapshot) {
		t.Fatalf("restored at %d, the snapshot differs", k)
	}
	checkCounts(t, f.State())
	apply(k, len(commands))
	if !bytes.Equal(dump(t, f.State()), want) {
		t.Fatalf("restored at %d, the end differs", k)
	}
}
