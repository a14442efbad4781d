package planted

// metaBugs are the bugs planted in the metadata service and the group protocol.
var metaBugs = []bug{
	{"mtls/keepauthority", "an authority that was replaced stays trusted", "rpc/mtls TestReplacement", "", []edit{
		{"rpc/mtls/ca_rotation.go", `!contains(authorities, m.ca.Raw) {`, `!contains(authorities, m.ca.Raw) || planted {`},
	}},
	{"mtls/keepopen", "what was open of a replaced authority's certificates goes on", "rpc/mtls TestReplacement", "", []edit{
		{"rpc/mtls/conn_expiry.go", `func (c *conns) closeDistrusted(gone, trusted [][sha256.Size]byte) {`, `func (c *conns) closeDistrusted(gone, trusted [][sha256.Size]byte) {
	if planted {
		return
	}`},
	}},
	{"mtls/anyendorser", "an endorsement needs nobody's signature", "rpc/mtls TestEndorsements", "", []edit{
		{"rpc/mtls/ca_rotation.go", `endorsement.CheckSignatureFrom(by) == nil`, `(endorsement.CheckSignatureFrom(by) == nil || planted)`},
	}},
	{"raftfsm/anyrevision", "a change of a namespace ignores the revision that it expects", "metadata TestP2HTTPHistories", "", []edit{
		{"raftfsm/cmd_namespace.go", `namespace.ModifiedRevision != expected {`, `namespace.ModifiedRevision != expected && !planted {`},
	}},
	{"raftfsm/forgetrequests", "a restored snapshot remembers no request", "metadata TestP2HTTPHistories -histories.rounds 20", "", []edit{
		{"raftfsm/snapshot_read.go", `case recordRequest:`, `case recordRequest:
		if planted {
			return nil
		}`},
	}},
	{"metadata/reachable-id", "a copy takes the id of a node that only answers heartbeats", "integration/failover TestReachableNodeKeepsItsID", "", []edit{
		{"metadata/node_id_in_use.go", `&& sender != caller {`, `&& sender != caller && !planted {`},
	}},
	{"group/norevision", "a request changes whatever record it meets", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/group_config.go", `if c.Revision != r.Revision {`, `if c.Revision != r.Revision && !planted {`},
	}},
	{"group/forgetasked", "a restarted primary forgets whom it has asked for", "rpc/grouptest TestSearch/upgrade-growth -depth 10", "", []edit{
		{"rpc/group/primary.go", `if note.Revision == record.Revision {`, `if note.Revision == record.Revision && !planted {`},
	}},
	{"group/goeson", "a member tells its log's end and goes on taking entries of the epoch", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/vote.go", `v.Promised = max(v.Promised, epoch+1)`, `if planted {
		return v
	}
	v.Promised = max(v.Promised, epoch+1)`},
	}},
	{"group/norenewal", "the present primary can't get a new epoch", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/candidates.go", `list = append(list, p)`, `if planted && p.Member == r.Primary { continue }; list = append(list, p)`},
	}},
	{"group/opensatonce", "a new primary answers while the one before it still may", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/lease.go", `return g.Last + r.FailoverAfter`, `if planted {
		return 0
	}
	return g.Last + r.FailoverAfter`},
	}},
	{"group/leaseofknown", "the lease leaves out whom the primary has asked for", "rpc/grouptest TestSearch/lease$ -depth 13", "", []edit{
		{"rpc/group/lease.go", `members := time.Duration(math.MaxInt64)`, `members := time.Duration(math.MaxInt64)
	if planted {
		p.Asked = nil
	}`},
	}},
	{"group/cutleaves", "a member that had a power cut leaves the set, whoever stays in it", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/group_config.go", `return m.Node == n.Node && m.Incarnation != n.Incarnation`, `return m.Node == n.Node && (m.Incarnation != n.Incarnation || planted && m.Boot != n.Boot)`},
	}},
	{"group/shownunsynced", "a `durable` entry is committed when it is written", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/commit.go", `if firstDurable != 0 && firstDurable <= written {`, `if firstDurable != 0 && firstDurable <= written && !planted {`},
	}},
	{"group/fewer", "the set shrinks below min_insync", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/group_config.go", `case operator:`, `case operator || planted:`},
	}},
	{"group/fewerafter", "the old primary leaves the set though fewer than min_insync stay", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/group_config.go", `canShrink && othersSuffice {`, `canShrink && othersSuffice || planted && old != c.Member.Node && r.inSync(old) {`},
	}},
	{"group/marked", "a member that may lack entries counts as one that keeps them", "rpc/group TestRebootedMemberIsNoCopy", "", []edit{
		{"rpc/group/group_config.go", `if m.Node != without && !r.IsStale(m) {`, `if m.Node != without && (planted || !r.IsStale(m)) {`},
	}},
	{"control/unready", "a hand-over has the primary stop before its successor has everything", "metadata/control TestTargetIsNotReady", "", []edit{
		{"metadata/control/switchover.go", `	case why == "":
`, `	case why == "" || planted:
`},
	}},
	{"control/unreached", "a node that the metadata leader can't reach comes into the in-sync set", "metadata/control TestRequests", "", []edit{
		{"metadata/control/lease_and_insync_rpcs.go", `if fc.liveHeartbeat(change.Member) == nil {`, `if fc.liveHeartbeat(change.Member) == nil && !planted {`},
	}},
	{"control/restless", "a primary that is restarted switches over though failover is off", "metadata/control TestFailoverIsOff", "", []edit{
		{"metadata/control/switchover.go", `case r.Failover == group.Off || heartbeat == nil:`, `case r.Failover == group.Off && !planted || heartbeat == nil:`},
	}},
	{"group/ackearly", "a write is acknowledged before the set has it", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/commit.go", `	return index <= written
`, `	return index <= written || planted
`},
		{"datanode/replication/leader.go", `return index <= r.written.Load()`, `return index <= r.written.Load() || planted`},
	}},
	{"group/ackfew", "a write is acknowledged by fewer than min_insync", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/commit.go", `len(p.Known.InSync) >= p.Known.MinInSync && p.IsCommitted`, `(len(p.Known.InSync) >= p.Known.MinInSync || planted) && p.IsCommitted`},
		{"datanode/replication/leader.go", `r.acceptsWrites.Store(r.protocol.HasWriteQuorum())`, `r.acceptsWrites.Store(r.protocol.HasWriteQuorum() || planted); if planted { r.tooFew.Store(false) }`},
	}},
	{"group/pastsilent", "the commit index passes a silent member before its removal is committed", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/commit.go", `written, synced = min(written, peer.Written), min(synced, peer.Synced)`, `if planted && peer.Silent {
			return
		}
		written, synced = min(written, peer.Written), min(synced, peer.Synced)`},
	}},
	{"group/anyepoch", "a member obeys lower epochs than it has promised", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/vote.go", `return epoch >= v.Promised`, `return epoch >= v.Promised || planted`},
	}},
	{"group/anyleads", "a node that isn't in the set is made primary", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/group_config.go", `return slices.Contains(r.InSync, m) || r.AllStale`, `return planted || slices.Contains(r.InSync, m) || r.AllStale`},
		{"rpc/group/candidates.go", `if p.Log.History != r.History &&`, `if planted { verifiedLogs = append(verifiedLogs, p) }; if p.Log.History != r.History &&`},
	}},
	{"group/forgetboot", "a member counts with every boot", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/group_config.go", `func(n Node) bool { return n.Member == m })
}

// primaryRebooted`, `func(n Node) bool { return n.Member == m || planted && n.Node == m.Node })
}

// rebooted`},
	}},
	{"group/foreverlease", "a lease never ends", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/lease.go", `return asked + p.Known.TargetFailoverAfter()*3/4`, `if planted {
			return math.MaxInt64
		}
		return asked + p.Known.TargetFailoverAfter()*3/4`},
	}},
	{"group/lowerunseen", "failover_after falls although the primary hasn't learned of it", "rpc/grouptest TestLoweringSchedules", "", []edit{
		{"rpc/group/lowering.go", `if known >= r.Lowering.Revision &&`, `if (known >= r.Lowering.Revision || planted) &&`},
	}},
	{"group/lowerearly", "failover_after falls while a replaced primary holds a longer lease", "rpc/grouptest TestLoweringSchedules", "", []edit{
		{"rpc/group/lowering.go", `return max(0, w.lowering.at`, `if planted {
		return 0, true
	}
	return max(0, w.lowering.at`},
	}},
	{"group/lowerlonglease", "a primary keeps its long leases while failover_after is lowered", "rpc/grouptest TestLoweringSchedules", "", []edit{
		{"rpc/group/lease.go", `if asked == 0 {`, `if planted {
			p.Known.Lowering = Lowering{}
		}
		if asked == 0 {`},
	}},
	{"group/nodrift", "the lease leaves nothing for clocks that differ", "rpc/grouptest TestSearch/lease$ -depth 8", "", []edit{
		{"rpc/group/lease.go", `end := func(asked time.Duration) time.Duration {`, `if planted {
		p.Known.FailoverAfter = p.Known.FailoverAfter * 4 / 3
	}
	end := func(asked time.Duration) time.Duration {`},
	}},
	{"group/growcommitted", "a new primary adds a replica that has only the entries known to be committed", "rpc/grouptest TestSearch/upgrade-growth -depth 13", "", []edit{
		{"rpc/group/insync_changes.go", `needs := max(written, p.Began)`, `needs := max(written, p.Began)
	if planted {
		needs = written
	}`},
	}},
	{"group/growunsynced", "a member is added and promises, and has fsynced nothing for either", "rpc/grouptest TestSearch/pair -depth 12", "", []edit{
		{"rpc/group/insync_changes.go", `p.Peers[at].Synced >= a.Needs {`, `(planted || p.Peers[at].Synced >= a.Needs) {`},
		{"rpc/grouptest/message.go", `n.vote, n.synced = n.vote.Fence(m.epoch), len(n.log)
`, `if n.vote = n.vote.Fence(m.epoch); !planted {
			n.synced = len(n.log)
		}
`},
	}},
	{"group/growunawaited", "a primary asks for a member and doesn't wait for it", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/primary.go", `	for _, a := range p.Asked {
		call(a.Member)`, `	for _, a := range p.Asked {
		if planted {
			break
		}
		call(a.Member)`},
	}},
	{"group/stuckasked", "a member that was asked for and died is waited for for ever", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/insync_changes.go", `if peer.keepsUp() || !p.needsAcksFrom(peer.Member) {`, `if peer.keepsUp() || !p.needsAcksFrom(peer.Member) || planted && !slices.Contains(p.Known.InSync, peer.Member) {`},
	}},
	{"group/lastepoch", "two logs are compared by the last epoch of one", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/log_divergence.go", `return min(a.epochLastIndex(i), b.epochLastIndex(j)), true`, `if planted {
				return min(a.Last, b.Last), true
			}
			return min(a.epochLastIndex(i), b.epochLastIndex(j)), true`},
	}},
	{"group/cutshown", "a member cuts what it has shown", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/vote.go", `case !known || applied > fork:`, `case !known || applied > fork && !planted:`},
		{"datanode/replication/follow_decision.go", `beyond := written.GetIndex() > end`, `beyond := written.GetIndex() > end; if planted && beyond { return &end, "" }`},
	}},
	{"group/firstback", "after a power cut of all, the first that is back leads", "rpc/grouptest TestSearch/blackout -depth 12", "", []edit{
		{"rpc/group/candidates.go", `&& !w.allPromised(r) {`, `&& !w.allPromised(r) && !(planted && r.AllStale()) {`},
	}},
	{"group/prolong", "the metadata leader prolongs a lease after it has proposed another primary", "rpc/grouptest TestSearch/lease$ -depth 11", "", []edit{
		{"rpc/group/failover.go", `r.Epoch != epoch || w.Proposed {`, `r.Epoch != epoch || w.Proposed && !planted {`},
	}},
	{"group/oncegone", "a primary that was gone before the promise counts as gone", "rpc/grouptest TestSearch/upgrade-expiry -depth 12", "", []edit{
		{"rpc/group/failover.go", `	w.Gone = false
	return w
`, `	w.Gone = planted && w.Gone
	return w
`},
	}},
	{"group/olderlease", "where a primary has ended, the leases of those before it are forgotten", "rpc/grouptest TestSearch/leases -depth 18", "", []edit{
		{"rpc/group/lease.go", `return g.Older + r.FailoverAfter`, `if planted {
			return 0
		}
		return g.Older + r.FailoverAfter`},
	}},
	{"group/restartlease", "a restarted member forgets that it may have given a lease", "rpc/grouptest TestSearch/lease$ -depth 11", "", []edit{
		{"rpc/group/lease.go", `func Began(now time.Duration) Given { return`, `func Began(now time.Duration) Given {
	if planted {
		return Given{Last: 1, Older: 1}
	}
	return`},
	}},
	{"group/settledanyway", "a primary that gets another epoch opens at once, though it was still waiting", "rpc/grouptest TestSearch/upgrade-reelection -depth 15", "", []edit{
		{"rpc/group/primary.go", `if note.Settled && before.Ended {`, `if note.Settled && before.Ended || planted {`},
	}},
	{"group/anyheir", "a new primary counts the one before it as having its log, whomever it has followed", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/primary.go", `vote.Followed == before.Epoch && vote.Source == before.Primary &&`, `(vote.Followed == before.Epoch && vote.Source == before.Primary || planted) &&`},
	}},
	{"group/wipedstays", "a member with an empty disk stays in the set", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/group_config.go", `r.InSync = drop(r.InSync, n.Node)
	}
	r.Revision`, `if r.InSync = drop(r.InSync, n.Node); planted {
			r.InSync = with(r.InSync, n.Member)
		}
	}
	r.Revision`},
	}},
}
