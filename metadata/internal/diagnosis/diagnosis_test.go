package diagnosis

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
	"github.com/atolldb/atoll/rpc/mtls"
)

const day = 24 * time.Hour

// cluster is a healthy cluster that a test then breaks. Its data nodes are n1, the primary, and n2.
type cluster struct {
	Input
	t      *testing.T
	fsm    *raftfsm.FSM
	index  uint64
	began  time.Time // the time of every change; an hour before Now
	n1, n2 *control.Report
}

func newCluster(t *testing.T) *cluster {
	fsm, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, fsm: fsm, began: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
	c.Now, c.Groups = c.began.Add(time.Hour), map[uint32]*control.GroupState{1: {}}
	key := []byte(strings.Repeat("k", raftfsm.HashBytes))
	c.apply(&raftfsm.InitCluster{
		ClusterID: "c1", MetadataHistoryID: "mh1", TokenKey: key, AdminToken: raftfsm.NewToken{ID: "root", Hash: key, Role: atollpb.Role_ROLE_ADMIN},
		MetadataNode: raftfsm.MetadataNode{ID: "m1", Incarnation: "i1", ClusterAddr: "h:1"}, FormatVersion: rpc.FormatNewest,
	})
	for i, id := range []string{"n1", "n2"} {
		c.apply(&raftfsm.RegisterNode{
			NodeID: id, Incarnation: "i1", RESPAddr: fmt.Sprint("h:1", i), ClusterAddr: fmt.Sprint("h:2", i), NewHistoryID: "h1", FormatVersion: rpc.FormatNewest, Boot: "b1",
		})
		c.Reports = append(c.Reports, control.Report{Live: true, Age: time.Second, NodeReport: &atollpb.NodeReport{
			NodeId: id, Incarnation: "i1", State: atollpb.NodeState_NODE_STATE_SERVING, ViewRevision: 1000, TimeMs: c.Now.UnixMilli(), Health: &atollpb.DataHealth{Following: i > 0},
		}})
	}
	c.n1, c.n2 = &c.Reports[0], &c.Reports[1]
	c.change(group.Change{Kind: group.Add, Member: group.Member{Node: "n2", Incarnation: "i1", Boot: "b1"}})
	c.change(group.Change{Kind: group.Arm})
	for _, id := range []string{"m1", "m2", "m3"} {
		c.Voters = append(c.Voters, Voter{ID: id, Reached: true, Health: &atollpb.MetadataHealth{}})
	}
	return c
}

func (c *cluster) apply(command raftfsm.Command) {
	c.t.Helper()
	data, err := c.fsm.Encode(raftfsm.Proposal{Command: command, TimeMs: c.began.UnixMilli()})
	if err != nil {
		c.t.Fatal(err)
	}
	c.index++
	out, err := c.fsm.Apply(c.index, data)
	if err != nil || out.Err() != nil {
		c.t.Fatalf("%T: %v, %v", command, err, out.Err())
	}
	c.State = c.fsm.State()
}

func (c *cluster) change(change group.Change) {
	change.Revision = c.State.Group(1).Record.Revision
	c.apply(&raftfsm.ChangeGroup{GroupID: 1, Change: change})
}

func (c *cluster) replicated() {
	c.apply(&raftfsm.CreateNamespace{Name: "orders", Durability: atollpb.Durability_DURABILITY_REPLICATED})
}

// limited makes a namespace that may have 1,000 keys, and has the primary report its use.
func (c *cluster) limited(name string, use *atollpb.NamespaceUse) {
	c.apply(&raftfsm.CreateNamespace{Name: name, Durability: atollpb.Durability_DURABILITY_ASYNC, Limits: []raftfsm.SetLimit{{Kind: raftfsm.LimitKeys, Hard: 1000}}})
	use.NamespaceId = c.State.NamespaceByName(name).Id
	c.n1.NamespaceUses = append(c.n1.NamespaceUses, use)
}

// throttled makes a namespace that is being throttled, and that a quota last refused some time ago.
func (c *cluster) throttled(ago time.Duration) {
	c.limited("busy", &atollpb.NamespaceUse{LimitedMs: c.n1.TimeMs, ThrottledMs: c.n1.TimeMs, ExhaustedMs: c.n1.TimeMs - ago.Milliseconds()})
}

// dominant makes a namespace with a limit on execution time, which has taken most of the primary for some time.
func (c *cluster) dominant(since time.Duration, limit uint64) {
	c.apply(&raftfsm.CreateNamespace{Name: "heavy", Durability: atollpb.Durability_DURABILITY_ASYNC, Limits: []raftfsm.SetLimit{{Kind: raftfsm.LimitExecutionMsPerSecond, Hard: limit}}})
	busiest := []*atollpb.NamespaceUse{{NamespaceId: c.State.NamespaceByName("heavy").Id, ExecutionNsPerSecond: 9e8}}
	c.n1.Load = &atollpb.NodeLoad{ProcessorMsPerSecond: 1000, Processors: 2, Busiest: busiest, DominantMs: uint64(since.Milliseconds())}
}

func (c *cluster) cache(use *atollpb.NamespaceUse) {
	c.limited("cache", use)
	c.apply(&raftfsm.UpdateNamespace{ID: use.NamespaceId, SetEviction: true, Eviction: atollpb.EvictionPolicy_EVICTION_POLICY_VOLATILE_LRU})
}

func (c *cluster) importing(idle time.Duration, connections uint32) {
	use := &atollpb.NamespaceUse{Connections: connections}
	c.limited("moved", use)
	c.n1.ImportingNamespaces, c.n1.Health.ImportIdleMs = []uint64{use.NamespaceId}, map[uint64]int64{use.NamespaceId: idle.Milliseconds()}
}

// backups schedules a backup every ten minutes, and puts the replica in charge of them.
func (c *cluster) backups(age time.Duration) *atollpb.BackupState {
	c.apply(&raftfsm.ScheduleBackups{Place: "/backups", EveryMs: 600_000, KeepLast: 1})
	c.n2.Backup = &atollpb.BackupState{Tends: true, LastMs: c.Now.Add(-age).UnixMilli()}
	return c.n2.Backup
}

func (c *cluster) contact(id string, contact atollpb.Contact, since time.Duration) {
	c.Groups[1].Members = []*atollpb.MemberState{{NodeId: id, Contact: contact, ContactMs: since.Milliseconds()}}
}

// certificate returns a 90-day certificate that expires after left.
func (c *cluster) certificate(left time.Duration) []*atollpb.CertificateLife {
	return []*atollpb.CertificateLife{{Port: "resp", NotBeforeMs: c.Now.Add(left - 90*day).UnixMilli(), NotAfterMs: c.Now.Add(left).UnixMilli()}}
}

func (c *cluster) authority(made time.Time) (cert, key []byte) {
	cert, key, err := mtls.NewAuthority("c1", made)
	if err != nil {
		c.t.Fatal(err)
	}
	return cert, key
}

type findCase struct {
	name  string
	fault func(*cluster)
	want  string // codes
}

func findCases() []findCase {
	return []findCase{
		{"healthy", func(c *cluster) {
			c.replicated()
			c.backups(time.Minute)
			c.n1.Health.Certificates = c.certificate(30 * day)
		}, ""},
		{"a dead primary", func(c *cluster) { c.n1.Live, c.n2.Health.Following = false, false }, "no_primary node_down"},
		{"a primary that was just killed", func(c *cluster) { c.contact("n1", atollpb.Contact_CONTACT_REFUSED, time.Millisecond) }, "no_primary node_down"},
		{"a node that was just started", func(c *cluster) { c.contact("n2", atollpb.Contact_CONTACT_REFUSED, 2*time.Second) }, ""},
		{"a stuck group", func(c *cluster) { c.Groups[1].Stuck = "nobody answers" }, "no_primary"},
		{"a loading primary", func(c *cluster) { c.n1.State = atollpb.NodeState_NODE_STATE_LOADING }, "no_primary"},
		{"a dead replica's last words", func(c *cluster) { c.n2.Live, c.n2.Health.DiskFull = false, true }, "node_down"},
		{"too few for anybody", func(c *cluster) { c.n1.Health.RefusesReplicated = true }, "too_few_in_sync"},
		{"too few for a tenant", func(c *cluster) { c.replicated(); c.n1.Health.RefusesReplicated = true }, "replicated_writes_refused"},
		{"too few for an old primary", func(c *cluster) { c.replicated(); c.n1.Health, c.n2.Live = nil, false }, "replicated_writes_refused not_reported node_down"},
		{"a new leader", func(c *cluster) {
			c.n1.NodeReport, c.n2.NodeReport = &atollpb.NodeReport{NodeId: "n1", Incarnation: "i1"}, &atollpb.NodeReport{NodeId: "n2", Incarnation: "i1"}
		}, "not_reported not_reported"},
		{"a report of another disk", func(c *cluster) { c.n2.Incarnation = "i0" }, "not_reported"},
		{"a leader that doesn't know groups", func(c *cluster) { c.Groups = nil }, "not_reported"},
		{"a syncing replica", func(c *cluster) { c.n2.State = atollpb.NodeState_NODE_STATE_SYNCING }, "node_not_serving"},
		{"a cut-off replica", func(c *cluster) { c.n2.Health.Following = false }, "replica_not_in_sync"},
		{"a replica outside the set", func(c *cluster) {
			c.apply(&raftfsm.ConfigureGroup{GroupID: 1, MinInSync: 1})
			c.change(group.Change{Kind: group.Remove, Member: group.Member{Node: "n2", Incarnation: "i1", Boot: "b1"}})
		}, "replica_not_in_sync min_insync_low"},
		{"a replicated namespace on one node", func(c *cluster) { c.replicated(); c.apply(&raftfsm.RemoveNode{ID: "n2"}) }, "min_insync_low"},
		{"no link to a primary", func(c *cluster) { c.n2.Health.Unreachable = []string{"n1"} }, "node_unreachable"},
		{"no link to a former primary", func(c *cluster) { c.n1.Health.Unreachable = []string{"n2"} }, ""},
		{"a firewall", func(c *cluster) { c.contact("n2", atollpb.Contact_CONTACT_SILENT, time.Minute) }, "node_unreachable"},
		{"a short silence", func(c *cluster) { c.contact("n2", atollpb.Contact_CONTACT_SILENT, 5*time.Second) }, "node_unreachable"},
		{"a short silence with scaled timeouts", func(c *cluster) {
			c.TimeoutScale = 10
			c.contact("n2", atollpb.Contact_CONTACT_SILENT, 30*time.Second)
		}, ""},
		{"a firewall with scaled timeouts", func(c *cluster) {
			c.TimeoutScale = 10
			c.contact("n2", atollpb.Contact_CONTACT_SILENT, 32*time.Second)
		}, "node_unreachable"},
		{"failover off", func(c *cluster) { c.apply(&raftfsm.ConfigureGroup{GroupID: 1, Failover: raftfsm.Off}) }, "failover_off"},
		{"a forgotten drain", func(c *cluster) { c.apply(&raftfsm.ConfigureMember{NodeID: "n2", Draining: raftfsm.On}) }, "node_draining"},
		{"a full disk", func(c *cluster) { c.n1.Health.DiskFull, c.n1.Health.DiskLow, c.n2.Health.DiskLow = true, true, true }, "disk_full disk_low"},
		{"steady growth", func(c *cluster) { c.n1.Disk = &atollpb.DiskUse{GrowingMs: 600_000, FullInMs: 3_600_000} }, "disk_low"},
		{"a short load", func(c *cluster) { c.n1.Disk = &atollpb.DiskUse{GrowingMs: 10_000, FullInMs: 3_600_000} }, ""},
		{"damage", func(c *cluster) {
			c.n1.Health.Damaged, c.n2.Health.DirectoryLost, c.n2.Health.Differs = true, true, "rows differ"
		}, "data_damaged directory_lost copies_differ"},
		{"lost writes", func(c *cluster) { c.n1.LostKeys, c.n2.Health.DivergedSaves = 3, 1 }, "lost_writes lost_writes"},
		{"a stalled disk", func(c *cluster) { c.Groups[1].Members = []*atollpb.MemberState{{NodeId: "n2", StalledMs: 11_000}} }, "disk_stalled"},
		{"a slow commit", func(c *cluster) { c.n1.Health.CommitWaitMs = 5000 }, ""},
		{"a stalled commit", func(c *cluster) { c.n1.Health.CommitWaitMs = 5001 }, "commits_stalled"},
		{"an old view", func(c *cluster) { c.n2.ViewRevision = 2 }, "view_behind"},
		{"a wrong clock", func(c *cluster) { c.n2.TimeMs -= 120_000 }, "clock_skew"},
		{"metadata nodes", func(c *cluster) {
			c.Voters[0].Health.DiskFull, c.Voters[1].Health, c.Voters[2].Silent = true, nil, time.Minute
		}, "metadata_disk_full not_reported metadata_node_down"},
		{"two metadata nodes", func(c *cluster) { c.Voters = []Voter{c.Voters[0], {ID: "m2"}} }, "metadata_node_down two_metadata_nodes"},
		{"an upgrade", func(c *cluster) { c.Behind = []control.Behind{{NodeID: "n2"}} }, "upgrade_pending"},
		{"certificates", func(c *cluster) {
			c.n1.Health.Certificates, c.Voters[0].Health.Certificates = c.certificate(day), c.certificate(-day)
		}, "certificate_expired certificate_expires"},
		{"an old authority", func(c *cluster) {
			cert, key := c.authority(c.Now.Add(-3600 * day))
			c.apply(&raftfsm.SetAuthority{Cert: cert, Key: key})
		}, "certificate_expires"},
		{"an open rotation", func(c *cluster) {
			cert, key := c.authority(c.Now)
			c.apply(&raftfsm.SetAuthority{Cert: cert, Key: key})
			sum := sha256.Sum256(cert)
			cert, key = c.authority(c.Now)
			c.apply(&raftfsm.BeginAuthority{Cert: cert, Key: key, Endorsement: cert, OfSHA256: sum[:]})
		}, "authority_rotation_open"},
		{"an overdue backup", func(c *cluster) { c.backups(21 * time.Minute) }, "backup_overdue"},
		{"a failing backup", func(c *cluster) { c.backups(0).Error = "denied" }, "backup_failing"},
		{"an unprunable backup", func(c *cluster) { s := c.backups(0); s.Error, s.PruneError = "denied", "denied" }, "backup_unprunable"},
		{"a damaged backup", func(c *cluster) { c.backups(0).Damaged = []string{"tables/1"} }, "backup_damaged"},
		{"backups of a dead node", func(c *cluster) { c.backups(0); c.n2.Live = false }, "not_reported node_down"},
		{"a full namespace", func(c *cluster) {
			c.limited("a", &atollpb.NamespaceUse{Keys: 1000})
			c.limited("b", &atollpb.NamespaceUse{Keys: 900})
		}, "namespace_at_limit"},
		{"a recent refusal", func(c *cluster) { c.limited("a", &atollpb.NamespaceUse{LimitedMs: c.n1.TimeMs - 5000}) }, "namespace_at_limit"},
		{"a full cache", func(c *cluster) { c.cache(&atollpb.NamespaceUse{Keys: 1000}) }, ""},
		{"a cache that can't make room", func(c *cluster) { c.cache(&atollpb.NamespaceUse{Keys: 1000, LimitedMs: c.n1.TimeMs - 5000}) }, "namespace_at_limit"},
		{"an old refusal", func(c *cluster) { c.limited("a", &atollpb.NamespaceUse{LimitedMs: c.n1.TimeMs - 120_000}) }, ""},
		{"throttling", func(c *cluster) { c.throttled(time.Hour) }, ""},
		{"throttling after a refusal", func(c *cluster) { c.throttled(5 * time.Second) }, "namespace_at_limit"},
		{"a refusal before the limit was changed", func(c *cluster) {
			c.began = c.Now
			c.limited("a", &atollpb.NamespaceUse{LimitedMs: c.n1.TimeMs - 5000})
		}, ""},
		{"a tenant that takes the node", func(c *cluster) { c.dominant(time.Minute, 0) }, "namespace_dominates_node"},
		{"a tenant's burst", func(c *cluster) { c.dominant(20*time.Second, 0) }, ""},
		{"a tenant that may take the node", func(c *cluster) { c.dominant(time.Minute, 2000) }, ""},
		{"a running import", func(c *cluster) { c.importing(10*time.Second, 1) }, ""},
		{"a key that can't expire", func(c *cluster) {
			use := new(atollpb.NamespaceUse)
			c.limited("stuck", use)
			c.n1.Health.HousekeepingFailures = []*atollpb.HousekeepingFailure{{NamespaceId: use.NamespaceId, Task: "deleting expired keys", Error: "I/O error"}}
		}, "housekeeping_failing"},
		{"an abandoned import", func(c *cluster) { c.importing(10*time.Second, 0) }, "import_stalled"},
		{"an abandoned import with readers", func(c *cluster) { c.importing(time.Hour, 1) }, "import_stalled"},
	}
}

func TestFind(t *testing.T) {
	for _, tt := range findCases() {
		t.Run(tt.name, func(t *testing.T) {
			c := newCluster(t)
			tt.fault(c)
			problems := Find(c.Input)
			var codes []string
			for _, p := range problems {
				codes = append(codes, p.Code)
				if p.Summary == "" || p.Action == "" || !slices.ContainsFunc(Kinds(), func(k trouble.Problem) bool { return k.Code == p.Code && k.Severity == p.Severity }) {
					t.Errorf("incomplete: %+v", p)
				}
			}
			if got := strings.Join(codes, " "); got != tt.want {
				t.Errorf("found %q, want %q: %+v", got, tt.want, problems)
			}
			if verdict := Summarize(problems).Verdict; (verdict == adminapi.VerdictOK) != (tt.want == "") {
				t.Errorf("the verdict is %s", verdict)
			}
		})
	}
}

func TestUpgradeNamesAServerOnce(t *testing.T) {
	c := newCluster(t)
	c.Behind = []control.Behind{{NodeID: "n2", Role: atollpb.NodeRole_NODE_ROLE_META}, {NodeID: "n2", Role: atollpb.NodeRole_NODE_ROLE_DATA}}
	if problems := Find(c.Input); len(problems) != 1 || !strings.HasSuffix(problems[0].Summary, "release: n2") {
		t.Errorf("%+v", problems)
	}
}

func TestSummarizeBoundsTheList(t *testing.T) {
	c := newCluster(t)
	for i := range listedMax + 5 {
		c.limited(fmt.Sprint("tenant-", i), &atollpb.NamespaceUse{Keys: 1000})
	}
	c.n2.Health.Damaged = true
	d := Summarize(Find(c.Input))
	if len(d.Problems) != listedMax+2 || d.Verdict != adminapi.SeverityCritical || d.Problems[listedMax+1].Summary != "5 more of this kind" {
		t.Errorf("%+v", d)
	}
}
