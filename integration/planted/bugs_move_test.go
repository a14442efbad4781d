package planted

const moveTests = "internal/cluster/placement TestSimulate"

// moveBugs each remove one rule of internal/cluster/placement/DESIGN.md. Those in steps_test.go are duties of the data node, and
// are planted in the simulator's model of it.
var moveBugs = []bug{
	{"move/seal", "the source goes on serving after it has sent its end", moveTests, "", []edit{
		{"internal/cluster/placement/copy.go", `c.SealedBy, c.History = move, a.History`, `if !planted { c.SealedBy, c.History = move, a.History }`},
	}},
	{"move/sealondisk", "a restart forgets the seal", moveTests, "", []edit{
		{"internal/cluster/placement/steps_test.go", `w.groups[g].receiving = 0`, `if w.groups[g].receiving = 0; planted { w.groups[g].primary.rows.SealedBy = 0 }`},
	}},
	{"move/lease", "a primary seals while its predecessor's lease lasts", moveTests, "deposed primary of", []edit{
		{"internal/cluster/placement/steps_test.go", `me := &w.groups[g]; !me.leased {`, `me := &w.groups[g]; !me.leased || planted {`},
	}},
	{"move/epoch", "a new epoch leaves the move open", moveTests, "", []edit{
		{"internal/cluster/placement/move.go", `!Involves(p.Request, group) {`, `!Involves(p.Request, group) || planted {`},
	}},
	{"move/switch", "the target serves as soon as its copy is complete", moveTests, "", []edit{
		{"internal/cluster/placement/placement.go", `case Owner(a.Placement) != a.Group:`,
			`case planted && c.IsComplete() && c.Move != 0 && c.Move == a.Placement.GetMove().GetId(): return nil; case Owner(a.Placement) != a.Group:`},
	}},
	{"move/moveid", "a late request of an aborted move switches the next one", moveTests, "", []edit{
		{"internal/cluster/placement/move.go", `case m == nil || m.Id != move:`, `case m == nil || m.Id != move && !planted:`},
	}},
	{"move/kept", "the target asks for the switch before its copy is replicated", moveTests, "", []edit{
		{"internal/cluster/placement/steps_test.go", `durable := me.replicated.Copy`, `durable := me.replicated.Copy; if planted { durable = me.primary.rows.Copy }`},
	}},
	{"move/undecided", "a group drops any copy that it doesn't own", moveTests, "", []edit{
		{"internal/cluster/placement/copy.go", `s := StaleIn(a.Placement, a.Group)`, `s := StaleIn(a.Placement, a.Group); if planted && s == nil && c.IsComplete() { s = &atollpb.StaleCopy{Move: c.Move}; a.Placement = &atollpb.Placement{Owner: Owner(a.Placement)} }`},
	}},
	{"move/arrived", "the owner serves whatever rows it has", moveTests, "", []edit{
		{"internal/cluster/placement/placement.go", `case c.Phase != Complete || c.Move != a.Placement.GetPlacedBy():`, `case !planted && (c.Phase != Complete || c.Move != a.Placement.GetPlacedBy()):`},
	}},
	{"move/newer", "a seal that is newer than the view counts as aborted", moveTests, "", []edit{
		{"internal/cluster/placement/placement.go", "return ErrNotArrived\n\tcase c.SealedBy != 0:", `return ErrNotArrived; case c.SealedBy != 0 && (c.SealedBy <= a.Revision || !planted):`},
	}},
	{"move/viewfirst", "a replica applies entries before it has their view", moveTests, "before their view", []edit{
		{"internal/cluster/placement/steps_test.go", `>= me.replicated.needs {`, `>= me.replicated.needs || planted {`},
	}},
	{"move/unseal", "the seal of an aborted move holds for ever", moveTests, "nobody serves", []edit{
		{"internal/cluster/placement/copy.go", `if !ended ||`, `if !ended || planted ||`},
	}},
	{"move/history", "restored metadata takes a seal for aborted", moveTests, "", []edit{
		{"internal/cluster/placement/copy.go", `ended := c.History == a.History &&`, `ended := (c.History == a.History || planted) &&`},
	}},
	{"move/resume", "the source writes after an abort before it has cleared its seal", moveTests, "counts as the newest", []edit{
		{"internal/cluster/placement/placement.go", "return ErrSealed\n\t}", `if !planted || c.History != a.History || c.SealedBy > a.Revision || c.SealedBy == a.Placement.GetMove().GetId() { return ErrSealed } }`},
	}},
	{"move/reseal", "a new primary doesn't write a lost seal again", moveTests, "", []edit{
		{"internal/cluster/placement/copy.go", `if !ok || c.CheckWritable() != nil`, `if !ok || planted || c.CheckWritable() != nil`},
	}},
	{"move/conflict", "the copy of the latest move counts as the newest, although its source isn't sealed", moveTests, "counts as the newest", []edit{
		{"internal/cluster/placement/assign.go", `len(conflict) > 1 {`, `len(conflict) > 1 && !planted {`},
	}},
	{"move/suspend", "an assignment takes the namespace from an owner that serves clients", moveTests, "", []edit{
		{"internal/cluster/placement/steps_test.go", `&& !w.now.suspended)`, `&& !w.now.suspended && !planted)`},
	}},
	{"move/covers", "restored metadata drops a copy of the earlier lineage", moveTests, "", []edit{
		{"internal/cluster/placement/assign.go", `|| s.GetAnyHistory()`, `|| s.GetAnyHistory() || planted`},
	}},
}
