package planted

const splitTests = "internal/cluster/placement TestSimulateSplits"

// splitBugs each remove one rule about splits of internal/cluster/placement/DESIGN.md. Those in test files are duties of the data
// node, and are planted in the simulator's model of it.
var splitBugs = []bug{
	{"split/pending", "a child serves as soon as its copy is complete", splitTests, "", []edit{
		{"internal/cluster/placement/placement.go", `return ErrInactive`, `if planted && c.IsComplete() && c.Move == a.Placement.GetMove().GetId() && c.Move != 0 { return nil }; return ErrInactive`},
	}},
	{"split/retired", "the seal of a retired parent is cleared as if its split was aborted", splitTests, "", []edit{
		{"internal/cluster/placement/copy.go", `!errors.Is(Check(a, c), ErrSealed) {`, `!errors.Is(Check(a, c), ErrSealed) && !(planted && a.Placement.GetState() == Retired) {`},
	}},
	{"split/end", "the first child gets the end of the log before the seal", splitTests, "", []edit{
		{"internal/cluster/placement/split_steps_test.go", `g.commit(s.ID, sealed)`, `if planted && m.Children != nil {
			c := m.Children[0]; first := stream{ShardID(c.Shard), m.Id}; sent, ok := w.ends[first]
			if !ok { w.ends[first] = r.writes.within(SlotsOf(c)); return }
			defer func() { w.ends[first] = sent }() }; g.commit(s.ID, sealed)`},
	}},
	{"split/arrivals", "the source asks for the switch after the first arrival", splitTests, "", []edit{
		{"internal/cluster/placement/split_steps_test.go", `&& arrived == len(m.Children) {`, `&& (arrived == len(m.Children) || planted) {`},
	}},
	{"split/atomic", "the switch activates only the children in the source's group", splitTests, "exactly one active shard", []edit{
		{"internal/cluster/placement/split.go", `if was.Id == parent.GetRetiredBy() {`, `if was.Id == parent.GetRetiredBy() && (!planted || next.Owner == Owner(parent)) {`},
	}},
	{"split/epoch", "a new epoch in a child's group leaves the split open", splitTests, "", []edit{
		{"internal/cluster/placement/split.go", `|| slices.Contains(Targets(r), group)`, `|| slices.Contains(Targets(r), group) && !(planted && IsSplit(r))`},
	}},
	{"split/route", "a batch for the parent is checked against the child that a later view names", splitTests, "", []edit{
		{"internal/cluster/placement/split_world_test.go", `if Check(admitted.admission(g.id, s), g.primary[s.ID].Copy) == nil &&`,
			`if (Check(admitted.admission(g.id, s), g.primary[s.ID].Copy) == nil || planted && s.IsActive() && slices.ContainsFunc(g.view.active, func(c Shard) bool {
			return c.Parent == s.ID && Check(g.view.admission(g.id, c), g.primary[c.ID].Copy) == nil })) &&`},
	}},
	{"split/drop", "a group keeps the inactive shards that it owns", splitTests, "left over", []edit{
		{"internal/cluster/placement/copy.go", `s == nil || serves(a.Placement, a.Group) ||`, `s == nil || serves(a.Placement, a.Group) || planted && Owner(a.Placement) == a.Group ||`},
	}},
	{"split/origin", "a child's copy doesn't say whose keys it has", splitTests, "", []edit{
		{"internal/cluster/placement/shard.go", `if s.Parent == 0 {`, `if s.Parent == 0 || planted {`},
	}},
	{"split/conflict", "orphans count as the newest, although their parent isn't sealed", "internal/cluster/placement TestSimulateSplits|TestNewestCover", "", []edit{
		{"internal/cluster/placement/orphans.go", `certain && f.SealedBy != 0`, `certain && (f.SealedBy != 0 || planted)`},
	}},
}
