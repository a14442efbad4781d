package promotion

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/metadata/internal/region/succession"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// westSurvey has one group. Its primary e and the metadata nodes m1 to m3 are gone, and the standby b has a longer log than a.
func westSurvey() *survey {
	view := lineagetest.View("a1-20")
	view.Cluster.Regions = &atollpb.Regions{First: "east"}
	view.Cluster.MetadataNodes = []*atollpb.MetadataNode{{Id: "m1"}, {Id: "m2"}, {Id: "m3"}, {Id: "w", Region: "west"}}
	view.Nodes = []*atollpb.Node{{Id: "a", Region: "west"}, {Id: "b", Region: "west"}, {Id: "e"}}
	member := func(id string) group.Member { return group.Member{Node: id, Incarnation: "disk", Boot: "boot"} }
	view.Groups = []*atollpb.Group{{Id: 1}}
	group.Record{
		History: "h", Epoch: 5, Primary: member("e"), InSync: []group.Member{member("e")}, MinInSync: 2, FailoverAfter: time.Hour,
		Nodes: []group.Node{{Member: member("a"), Standby: true}, {Member: member("b"), Standby: true}, {Member: member("e")}},
	}.WriteProto(view.Groups[0])
	s := &survey{region: "west", attempt: &succession.Attempt{}, view: view, nodes: nodesIn(view)}
	for id, last := range map[string]uint64{"a": 10, "b": 12} {
		candidacy := &atollpb.Candidacy{HistoryId: "h", Epochs: []*atollpb.EpochStart{{Epoch: 5, StartIndex: 1}}, LastIndex: last}
		findDataNode(s.nodes, id).answer = &atollpb.InspectResponse{Claim: s.claim(), Data: &atollpb.HeldData{Member: member(id).Proto(), Candidacy: candidacy}}
	}
	return s
}

func TestChoiceOfPrimary(t *testing.T) {
	for _, c := range []struct {
		name, primary, reported string
		change                  func(g *atollpb.Group, a, b *node)
	}{
		{"the longer log", "b", "", func(*atollpb.Group, *node, *node) {}},
		{"a later epoch", "a", "", func(_ *atollpb.Group, a, _ *node) {
			a.candidacy().Epochs = append(a.candidacy().Epochs, &atollpb.EpochStart{Epoch: 6, StartIndex: 9})
		}},
		{"a tie with a follower", "b", "", func(g *atollpb.Group, a, _ *node) {
			a.candidacy().LastIndex = 12
			g.Record.Nodes[0].Follows = true
		}},
		{"rebooted", "b", "", func(_ *atollpb.Group, _, b *node) { b.answer.Data.Member.Boot = "next" }},
		{"absent", "a", "--min-insync 1", func(_ *atollpb.Group, _, b *node) { b.answer = nil }},
		{"first full sync", "a", "first full sync", func(_ *atollpb.Group, _, b *node) { b.answer.Data = nil }},
		{"another history", "a", "earlier promotion", func(_ *atollpb.Group, _, b *node) { b.candidacy().HistoryId = "past" }},
		{"another disk", "a", "data directory", func(_ *atollpb.Group, _, b *node) { b.answer.Data.Member.Incarnation = "former" }},
		{"a view that nobody has", "a", "other metadata", func(_ *atollpb.Group, _, b *node) { b.answer.Data.MinRevision = 21 }},
		{"another branch", "a", "other metadata", func(_ *atollpb.Group, _, b *node) { b.answer.Claim = lineagetest.Claim("a1-9 b11-15") }},
		{"damaged", "a", "has newer writes", func(_ *atollpb.Group, _, b *node) { b.candidacy().Unfit = "damaged" }},
		{"halted", "b", "had stopped", func(g *atollpb.Group, _, _ *node) { g.Record.Witness = "e" }},
		{"set aside", "", "no usable data", func(g *atollpb.Group, _, _ *node) { g.MinDataRevision = 15 }},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := westSurvey()
			g := s.view.Groups[0]
			c.change(g, findDataNode(s.nodes, "a"), findDataNode(s.nodes, "b"))
			p := &plan{found: s, view: s.view, revision: s.firstRevision(), copies: map[uint32][]*atollpb.CopyReport{}}
			p.settleGroup(g)
			record, _ := group.RecordOf(g)
			if strings.Join(g.InSync, " ") != c.primary || record.MayLead(record.Primary) != (c.primary != "") {
				t.Errorf("the record is %+v, want the primary %q", record, c.primary)
			}
			if record.History != "h" || record.MinInSync != 2 || record.FailoverAfter != time.Hour {
				t.Errorf("the settings have changed: %+v", record)
			}
			if g.Epoch < 10_000_000 || g.MinDataRevision != g.Epoch || !record.IsStandby("e") {
				t.Errorf("the old region isn't set aside: %v", g)
			}
			reported := strings.Join(slices.Concat(p.notes, p.losses), "\n") + lastingProblem(g, s.dataNodes())
			if !strings.Contains(reported, c.reported) || c.reported == "" && reported != "" {
				t.Errorf("reported %q, want %q", reported, c.reported)
			}
		})
	}
}

// The outcome of a recovery is read from the running service, where a group may have been added meanwhile.
func TestRecoveryWithANewGroup(t *testing.T) {
	out := adminapi.RegionPromotion{Groups: []adminapi.PromotedGroup{{ID: 2, Primary: "new"}}}
	if losses := westSurvey().describeRecovery(out, false).Losses; len(losses) > 0 {
		t.Errorf("the losses are %q", losses)
	}
}

func TestNewestMetadata(t *testing.T) {
	for _, c := range []struct{ log, views, want string }{
		{"a1-20", "a1-19,a1-20", ""},
		{"a1-20", "a1-21,a1-23,a1-22", "a1-23"},
		{"a1-20", "a1-15,a1-15 b17-18", "a1-15 b17-18"}, // The log's last entries were never committed.
		{"a1-20", "a1-11,a1-12", ""},
		{"a1-20", "a1-10,a1-11", "a1-11"}, // The namespace with id 12 may never have been committed.
		{"a1-20", "z90-99", "z90-99"},
		{"a1-20 M100-101", "a1-50", ""},
		{"a1-50", "a1-60,a1-20 M100-101", "a1-20 M100-101"},
	} {
		nodes := []*node{{id: "absent"}}
		for view := range strings.SplitSeq(c.views, ",") {
			nodes = append(nodes, &node{id: view, answer: &atollpb.InspectResponse{Claim: lineagetest.Claim(view)}})
		}
		log := lineagetest.View(c.log)
		log.Namespaces = []*atollpb.Namespace{{Id: 12, Name: "tenant", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE}}
		got := ""
		if n := sourceNode(stateOf(t, log, 5), nodes); n != nil {
			got = n.id
		}
		if got != c.want {
			t.Errorf("%+v: continues %q", c, got)
		}
	}
}

func TestWhetherARegionAnswers(t *testing.T) {
	toWest := &atollpb.Regions{First: "east", Switching: &atollpb.RegionSwitch{Target: "west"}}
	toEast := &atollpb.Regions{First: "east", Active: "west", Switching: &atollpb.RegionSwitch{Target: "east"}}
	for _, c := range []struct {
		answering, leader string
		regions           *atollpb.Regions
		refused           bool
	}{
		{answering: "w"},
		{answering: "w m1 e"},
		{answering: "w m1 m2", refused: true},
		{answering: "w", leader: "m1", refused: true},
		{answering: "w", leader: "w", regions: toWest},
		{answering: "w", regions: toEast},
		{answering: "w m2 m3", regions: toEast, refused: true},
	} {
		s := westSurvey()
		s.attempt.Leader = c.leader
		if c.regions != nil {
			s.view.Cluster.Regions = c.regions
		}
		for _, n := range s.nodes {
			if slices.Contains(strings.Fields(c.answering), n.id) {
				n.answer = &atollpb.InspectResponse{Claim: s.claim()}
			}
		}
		if refusal := s.refusal(); (refusal != "") != c.refused {
			t.Errorf("%+v: %q", c, refusal)
		}
	}
}

// stateOf adds the default namespace and the authority "known" to a view, and returns its state.
func stateOf(t *testing.T, view *atollpb.ViewFrame, format uint64) *raftfsm.State {
	t.Helper()
	view.Cluster.FormatVersion = format
	view.Cluster.Authorities = [][]byte{[]byte("known")}
	view.Cluster.TokenKey = make([]byte, raftfsm.HashBytes)
	view.Cluster.DefaultNamespaceId = 1
	view.Namespaces = slices.Insert(view.Namespaces, 0, &atollpb.Namespace{Id: 1, Name: raftfsm.DefaultNamespace, State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE})
	fsm, err := raftfsm.FromView(slices.Values([]*atollpb.ViewFrame{view}))
	if err != nil {
		t.Fatal(err)
	}
	return fsm.State()
}

func TestUnknownAuthority(t *testing.T) {
	for authority, refused := range map[string]bool{"known": false, "next": true} {
		s := westSurvey()
		s.attempt.State = stateOf(t, lineagetest.View("a1-20"), 5)
		s.view.Cluster.Authorities = [][]byte{[]byte("known"), []byte(authority)}
		if _, err := newPlan(s, time.Now()); (err != nil) != refused {
			t.Errorf("%s: %v", authority, err)
		}
	}
}

func TestOlderFormat(t *testing.T) {
	err := checkRequest(stateOf(t, lineagetest.View("a1-20"), 4), "west", adminapi.PromoteRegion{AcceptLoss: true})
	if err == nil || !strings.Contains(err.Error(), "finish its upgrade") {
		t.Error(err)
	}
}
