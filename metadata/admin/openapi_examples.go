package admin

import (
	"maps"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/audit"
)

// Placeholders for secrets in the examples.
const (
	exampleSecret    = "atoll_example-of-a-secret-that-nobody-has"
	exampleJoinToken = "example-of-a-join-token-that-nobody-has"
	exampleHash      = "5f0c9a3e:ZXhhbXBsZSBvZiBhIGhhc2ggdGhhdCBubyB0b2tlbiBo"
)

// example is one operation's sample request and response in the OpenAPI document.
type example struct {
	request, response any // nil: there is none
}

// addExamples adds the examples to the OpenAPI document.
func addExamples(doc *huma.OpenAPI) {
	all := examples()
	for _, path := range doc.Paths {
		for _, op := range []*huma.Operation{path.Get, path.Post, path.Patch, path.Delete} {
			if op == nil {
				continue
			}
			e := all[op.OperationID]
			if op.RequestBody != nil {
				addExample(op.RequestBody.Content, e.request)
			}
			for status, response := range op.Responses {
				if strings.HasPrefix(status, "2") {
					addExample(response.Content, e.response)
				}
			}
		}
	}
}

func addExample(content map[string]*huma.MediaType, value any) {
	for _, media := range content {
		media.Example = value
	}
}

func exampleMove(state string) adminapi.Move {
	at := time.Date(2026, 12, 22, 9, 30, 0, 0, time.UTC)
	return adminapi.Move{Namespace: "acme", NamespaceID: 42, Revision: 57, From: 1, To: 2, State: state, BytesPerSecond: 20 << 20, Force: true, RequestedAt: at, ChangedAt: at}
}

// createRequest returns the example of a request that creates a namespace. It has every setting.
func (r *exampleRecords) createRequest() adminapi.CreateNamespace {
	var in adminapi.CreateNamespace
	for s := range setting.All() {
		if s.IsScalar() && s.SettableAtCreation() {
			s.SetInCreate(&in, s.NonDefaultValue())
		}
	}
	in.Name, in.Durability, in.Labels, in.Token = r.bare.Name, r.bare.Durability, r.bare.Labels, &r.asked
	in.Limits = map[string]adminapi.SetLimit{"keys": {Soft: 800, Hard: 1000}}
	in.Shards, in.Group, in.GroupSelector = 1, 1, map[string]string{"disk": "nvme"}
	return in
}

// exampleUpdateRequest returns the example of a request that changes a namespace. It has every setting.
func exampleUpdateRequest() adminapi.UpdateNamespace {
	in := adminapi.UpdateNamespace{
		Name: "acme-2", Labels: map[string]*string{"env": new("test"), "team": nil},
		Limits: map[string]*adminapi.SetLimit{"keys": {Hard: 1000}, "bytes": nil}, GroupSelector: &map[string]string{"disk": "nvme"},
	}
	for s := range setting.All() {
		if s.IsScalar() {
			s.SetInUpdate(&in, s.NonDefaultValue())
		}
	}
	in.Eviction, in.Suspended = "allkeys-lfu", new(false)
	return in
}

// examples returns the example of every operation, by operation id. All examples use the same few records.
func examples() map[string]example {
	r := newExampleRecords()
	change := adminapi.Change{Revision: 57}
	late := adminapi.Change{Revision: 57, LaggingNodes: []string{"data-2"}, UnreachableNodes: []string{"data-2"}, NarrowsAccess: true}
	created := adminapi.CreatedNamespace{Change: change, Namespace: r.bare, Token: &r.created}
	move, cancelled := exampleMove(adminapi.MoveQueued), exampleMove(adminapi.MoveCancelled)
	health := adminapi.Health{Status: "ok"}
	all := map[string]example{
		"create-namespace":        {r.createRequest(), created},
		"list-namespaces":         {nil, adminapi.NamespaceList{Revision: 57, Namespaces: []adminapi.Namespace{r.bare}, Total: 2, Next: r.bare.Name}},
		"get-namespace":           {nil, r.namespace},
		"get-history":             {nil, examplePastUsage()},
		"get-node-history":        {nil, examplePastUsage()},
		"get-cluster-history":     {nil, examplePastUsage()},
		"update-namespace":        {exampleUpdateRequest(), adminapi.UpdatedNamespace{Change: change, Namespace: r.bare}},
		"delete-namespace":        {nil, adminapi.DeletedNamespaceReply{Change: late, Namespace: &r.deleted}},
		"list-deleted-namespaces": {nil, adminapi.DeletedNamespaceList{Revision: 57, Namespaces: []adminapi.DeletedNamespace{r.deleted}}},
		"get-deleted-namespace":   {nil, r.deleted},
		"undelete-namespace":      {adminapi.Undelete{Name: "acme-2", Token: &r.asked}, created},
		"list-flushes":            {nil, r.flushed},
		"unflush-namespace":       {adminapi.Unflush{Flush: 8812}, r.flushed},
		"purge-namespace":         {nil, adminapi.DeletedNamespaceReply{Change: change, Namespace: &r.tombstone}},

		"move-namespace":    {adminapi.MoveNamespace{To: 2, BytesPerSecond: move.BytesPerSecond, Force: true}, adminapi.MoveReply{Change: change, Move: move, Bytes: 48 << 20}},
		"get-move":          {nil, move},
		"update-move":       {adminapi.UpdateMove{BytesPerSecond: move.BytesPerSecond}, adminapi.MoveReply{Change: change, Move: move}},
		"cancel-move":       {nil, adminapi.MoveReply{Change: change, Move: cancelled}},
		"list-moves":        {nil, adminapi.MoveList{Revision: 57, Moves: []adminapi.Move{move}}},
		"reshard-namespace": {adminapi.ReshardNamespace{Shards: 2, Groups: []uint32{1, 2}, BytesPerSecond: move.BytesPerSecond, Force: true, Confirm: true}, exampleReshard(change, adminapi.MoveRunning)},
		"get-reshard":       {nil, exampleReshard(change, adminapi.MoveRunning).Reshard},
		"update-reshard":    {adminapi.UpdateMove{BytesPerSecond: move.BytesPerSecond}, exampleReshard(change, adminapi.MoveRunning)},
		"cancel-reshard":    {nil, exampleReshard(change, adminapi.MoveCancelled)},
		"assign-namespace":  {adminapi.AssignNamespace{To: 1, BeginEmpty: true, Force: true}, adminapi.AssignedNamespace{Change: change, Group: 1}},

		"create-token":    {r.asked, adminapi.CreatedTokenReply{Change: change, Token: r.created}},
		"list-tokens":     {nil, adminapi.TokenList{Revision: 57, Tokens: []adminapi.Token{r.token}}},
		"get-token":       {nil, r.token},
		"list-all-tokens": {nil, adminapi.TokenList{Revision: 57, Tokens: []adminapi.Token{r.hashed}}},
		"update-token": {
			adminapi.UpdateToken{Label: new("dashboards"), Rules: new("-@dangerous ~cache:*"), User: new("dashboards"), ExpiresAt: "2100-01-01T00:00:00Z"},
			adminapi.UpdatedToken{Change: change, Token: r.created.Token},
		},
		"rotate-token":  {adminapi.RotateToken{OverlapMs: 3600000, Label: "dashboards"}, adminapi.CreatedTokenReply{Change: change, Token: r.created}},
		"revoke-token":  {nil, late},
		"revoke-secret": {adminapi.RevokeSecret{Token: r.token.ID}, adminapi.RevokedToken{Change: change, ID: r.token.ID}},

		"list-nodes":  {nil, adminapi.NodeList{Revision: 57, Nodes: []adminapi.Node{r.node}}},
		"get-node":    {nil, r.node},
		"remove-node": {nil, change},

		"list-lost-writes":     {nil, r.lost},
		"restore-lost-writes":  {adminapi.RestoreLost{Namespace: r.bare.Name, Into: "acme-lost", Overwrite: true, After: "lost-12-345-0a1b2c3d/1000"}, r.lost},
		"list-lost-changes":    {nil, exampleLostChanges()},
		"dismiss-lost-changes": {nil, adminapi.DismissedChanges{Change: adminapi.Change{Revision: 57}, LostChanges: exampleLostChanges()}},
		"remove-lost-writes":   {nil, adminapi.LostWrites{Lists: []adminapi.LostList{}, Keys: []adminapi.LostKey{}}},

		"restore-namespace": {
			adminapi.RestoreNamespace{At: &r.lost.Keys[0].At, Into: r.restore.Into, Only: r.restore.Only, Group: 1, SourceID: r.bare.ID}, adminapi.BegunRestore{Change: change, Restore: r.restore},
		},
		"list-restores": {nil, adminapi.RestoreList{Restores: []adminapi.Restore{r.restore}}},
		"stop-restore":  {nil, r.restore},

		"list-namespace-restores": {nil, adminapi.NamespaceRestores{Restores: []adminapi.Restore{r.restore}, Earliest: r.restore.At}},
		"stop-namespace-restore":  {nil, r.restore},

		"list-backups":     {nil, r.backups},
		"schedule-backups": {adminapi.ScheduleBackups{Place: r.schedule.Place, EveryMs: r.schedule.EveryMs, KeepLast: 24, KeepDaily: new(7), KeepWeekly: new(4), MetaRecipient: new("")}, adminapi.ScheduledBackups{Change: change, Schedule: r.schedule}},
		"run-backup":       {nil, r.backups.State},
		"show-backup":      {nil, r.backup},
		"verify-backup":    {nil, r.backups.State},

		"create-invite": {
			adminapi.CreateInvite{Role: "data", TTLMs: 3600000, Uses: 1, NodeID: "data-2", Group: 1},
			adminapi.CreatedInvite{Change: change, Invite: r.invite, JoinToken: exampleJoinToken},
		},
		"list-invites":    {nil, adminapi.InviteList{Revision: 57, Invites: []adminapi.Invite{r.invite}}},
		"delete-invite":   {nil, change},
		"list-groups":     {nil, adminapi.GroupList{Revision: 57, Groups: []adminapi.Group{r.group}}},
		"get-group":       {nil, r.status},
		"create-group":    {adminapi.CreateGroup{ID: 2, Labels: map[string]string{"disk": "nvme"}}, adminapi.UpdatedGroup{Change: change, Group: r.group}},
		"remove-group":    {nil, change},
		"drain-group":     {examplePlanRequest(), examplePlan(change, "group 1 is being evacuated, and group 2 is the least used one with room")},
		"balance-cluster": {examplePlanRequest(), examplePlan(change, "group 1 has 180% of its share of bytes, and group 2 has 20%")},
		"update-group": {
			adminapi.UpdateGroup{MinInSync: 2, Failover: new(true), FailoverAfterMs: 5000, Labels: &map[string]*string{"disk": new("nvme")}, Draining: new(false)},
			adminapi.UpdatedGroup{Change: change, Group: r.group},
		},
		"update-node": {adminapi.UpdateNode{NeverLeads: new(true), Draining: new(false)}, adminapi.UpdatedNode{Change: change, Node: r.node}},
		"promote":     {adminapi.Promote{Target: "data-2"}, adminapi.PromoteReply{Change: change, Group: r.group}},

		"get-caller":           {nil, adminapi.Caller{Token: r.token, Operations: []string{"get-caller", "get-namespace"}}},
		"list-regions":         {nil, exampleRegions()},
		"list-problems":        {nil, exampleDiagnosis()},
		"get-upgrade":          {nil, adminapi.Upgrade{FormatVersion: 4, Held: true, Nodes: []adminapi.NodeProgram{{ID: "data-1", Role: "data", Version: "0.4.0", Live: true, Holds: true}}}},
		"switch-region":        {nil, adminapi.RegionSwitchReply{Change: change, Active: "east"}},
		"abort-region-switch":  {nil, adminapi.RegionSwitchReply{Change: change, Active: "east"}},
		"finish-upgrade":       {nil, adminapi.UpdatedCluster{Change: adminapi.Change{Revision: 42}, Cluster: r.cluster}},
		"get-cluster":          {nil, r.cluster},
		"update-cluster":       {adminapi.UpdateCluster{DefaultDurability: "local", RequireToken: new(true), DefaultLimits: &map[string]*adminapi.SetLimit{"bytes": {Soft: 8 << 30, Hard: 10 << 30}}}, adminapi.UpdatedCluster{Change: change, Cluster: r.cluster}},
		"get-authority":        {nil, r.authority},
		"begin-authority":      {nil, adminapi.ChangedAuthority{Change: change, Authority: r.authority}},
		"finish-authority":     {adminapi.FinishAuthority{Force: true}, adminapi.ChangedAuthority{Change: change, Authority: r.replaced}},
		"remove-metadata-node": {nil, change},
		"promote-region":       {adminapi.PromoteRegion{Region: "west", AcceptLoss: true, DryRun: true}, adminapi.RegionPromotion{Region: "west", Revision: 30000000, At: timeOf(1767225600000), From: "data-4", FromRevision: 42, Groups: []adminapi.PromotedGroup{{ID: 1, Primary: "data-4"}}}},
		"recover-metadata":     {adminapi.RecoverMetadata{From: "data-1", AcceptLoss: true, DryRun: true}, adminapi.MetadataRecovery{From: "data-1", FromRevision: 42, Revision: 10050}},
		"transfer-leadership":  {adminapi.Transfer{Target: "meta-2"}, change},
		"list-audit":           {nil, adminapi.AuditList{Revision: 57, Records: []audit.Record{r.audit}, Next: 57}},
		"list-namespace-audit": {nil, adminapi.AuditList{Revision: 57, Records: []audit.Record{r.audit}, Next: 57}},
		"events":               {nil, r.audit},
		"watch":                {nil, adminapi.StateChange{FromRevision: 56, Revision: 57, Namespaces: []adminapi.Namespace{r.bare}, RemovedTokens: []string{r.token.ID}}},
		"healthz":              {nil, health},
		"readyz":               {nil, health},
	}
	maps.Copy(all, signInExamples())
	maps.Copy(all, dataExamples())
	return all
}

func exampleDiagnosis() adminapi.Diagnosis {
	return adminapi.Diagnosis{Verdict: adminapi.SeverityWarning, Problems: []adminapi.ClusterProblem{{
		Code: "node_down", Severity: adminapi.SeverityWarning, Subject: "node data-2", Summary: "has not reported for 42s",
		Action: "start it, or check its network; if it is permanently gone, run atoll node remove data-2",
	}}}
}

// exampleRecords holds the sample objects that the OpenAPI examples share.
type exampleRecords struct {
	namespace, bare    adminapi.Namespace // with and without usage figures
	deleted, tombstone adminapi.DeletedNamespace
	asked              adminapi.CreateToken
	token, hashed      adminapi.Token
	created            adminapi.CreatedToken
	node               adminapi.Node
	lost               adminapi.LostWrites
	flushed            adminapi.FlushedData
	restore            adminapi.Restore
	schedule           *adminapi.BackupSchedule
	backup             adminapi.Backup
	backups            adminapi.Backups
	invite             adminapi.Invite
	group              adminapi.Group
	status             adminapi.GroupStatus
	cluster            adminapi.Cluster
	authority          adminapi.Authority // A certificate authority that is being rotated.
	replaced           adminapi.Authority
	audit              audit.Record
}

func newExampleRecords() (r exampleRecords) {
	at := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	hour, year := at.Add(time.Hour), at.AddDate(70, 0, 0)
	r.bare = adminapi.Namespace{
		ID: 42, Name: "acme", State: adminapi.StateActive, Durability: "async", Labels: map[string]string{"env": "prod"}, Group: 1,
		Limits: map[string]adminapi.Limit{"keys": {Soft: 800, Hard: 1000}}, CreatedAt: at, ModifiedAt: hour, ModifiedRevision: 57,
	}
	r.namespace = r.bare
	r.namespace.ClientURL = "rediss://atoll.example.com:6379"
	r.namespace.Usage = &adminapi.NamespaceUsage{
		Keys: new(uint64(850)), Bytes: new(uint64(123456)), Connections: 3, CommandsPerSecond: 120, InBytesPerSecond: 9000,
		OutBytesPerSecond: 64000, OverSoft: []string{"keys"},
		Load: adminapi.Load{ExecutionMsPerSecond: 1.7, DiskReadBytesPerSecond: 8192, LoggedBytesPerSecond: 5200, LatencyUs: 14.2, LatencyP99Us: 96},
	}
	r.deleted = adminapi.DeletedNamespace{ID: 42, Name: "acme", State: adminapi.StateInGrace, PurgeAt: &hour, WaitingFor: []string{}, ModifiedRevision: 57}
	r.tombstone = adminapi.DeletedNamespace{ID: 42, Name: "acme", State: adminapi.StateDeleted, DeletedRevision: 57, WaitingFor: []string{"data-1", "data-2"}, ModifiedRevision: 57}
	r.asked = adminapi.CreateToken{Role: "read-only", Rules: "-@dangerous ~cache:*", User: "dashboards", Label: "dashboards", ExpiresAt: &year}
	r.token = adminapi.Token{
		ID: "tok_2f6n4c5dbu7t3qkzq6m3h4a5wi", Namespace: "acme", Role: r.asked.Role, Label: r.asked.Label, CreatedAt: at, ExpiresAt: &year, ModifiedRevision: 57,
	}
	r.hashed = r.token
	r.hashed.Hash = exampleHash
	r.created = adminapi.CreatedToken{Token: r.token, Secret: exampleSecret}
	r.token.LastUsedAt, r.token.Connections = &hour, 2
	position := adminapi.Position{HistoryID: "0f8d2c4b6a1e3957", Epoch: 9, Index: 12345}
	r.node = adminapi.Node{
		ID: "data-1", Incarnation: "3c5a7e9b1d2f4068", RESPAddr: "192.0.2.1:6379", ClusterAddr: "192.0.2.1:7379", Version: "1.0.0", RegisteredAt: at,
		Group: 1, Role: "primary", Live: true, Report: &adminapi.NodeReport{
			AgeMs: 120, State: "serving", ViewRevision: 57, Written: position, SyncedIndex: 12340, CommitIndex: 12345, AppliedIndex: 12345, Keys: 850, Bytes: 123456,
		},
	}
	r.flushed = adminapi.FlushedData{Flushes: []adminapi.Flush{{
		ID: 8812, At: at, Until: at.Add(24 * time.Hour), Databases: []adminapi.FlushedDatabase{{Keys: 850, Bytes: 123456}},
	}}}
	r.addBackups(at)
	r.lost = adminapi.LostWrites{
		Lists: []adminapi.LostList{{
			MadeAt: hour, Reason: "the follower's replication history id is 0f8d2c4b6a1e3957, but the primary's is 3c5a7e9b1d2f4068", Keys: 254, Bytes: 30480, Unchanged: 250, Changed: 4,
			Namespaces: []adminapi.LostNamespace{{Name: r.bare.Name, Keys: 254}},
		}},
		Keys: []adminapi.LostKey{{Namespace: r.bare.Name, Key: "order:8812", What: "written", Type: "hash", Bytes: 120, At: at, State: "changed"}},
	}
	r.restore = adminapi.Restore{
		ID: "4JQXOGZ2PVDM7EYBSNK5WRCTAH", State: adminapi.RestoreRunning, Namespace: r.bare.Name, Into: "acme-copy", At: &at, Only: "user:*", Step: "write the keys",
		Keys: 1200, Refused: 1, Why: `"user:7": OOM the namespace's limit of bytes is reached`, BegunAt: hour,
	}
	r.invite = adminapi.Invite{ID: "5f0c9a3e7b12d846", Role: "data", NodeID: "data-2", CreatedAt: at, ExpiresAt: hour, UsesMax: 1}
	r.group = adminapi.Group{
		ID: 1, Primary: "data-1", Replicas: []string{"data-2"}, InSync: []string{"data-1", "data-2"}, Epoch: position.Epoch, HistoryID: position.HistoryID,
		Promotion: &adminapi.Promotion{Target: "data-2", Revision: 57, BegunAt: hour}, ModifiedRevision: 57,
		MinInSync: 2, Failover: adminapi.FailoverOn, FailoverAfterMs: 3000,
	}
	r.status = adminapi.GroupStatus{
		Group: r.group, PrimarySince: &at, Members: []adminapi.GroupMember{
			{ID: "data-1", Role: "primary", State: "serving", InSync: true, BehindEntries: new(uint64(0))},
			{ID: "data-2", Role: "replica", State: "serving", InSync: true, BehindEntries: new(uint64(12)), BehindBytes: new(uint64(4096)), BehindMs: new(int64(3))},
		},
		LastFailover: &adminapi.GroupFailover{
			Cause: "gone", Reason: "the process of node data-2 seems gone: its port refuses connections", From: "data-2", To: "data-1", Epoch: position.Epoch,
			NoticedAt: at, PromisedMs: 2.1, ChosenMs: 2.3, DecidedMs: 6.8,
		},
	}
	r.cluster = adminapi.Cluster{
		ClusterID: "8b1d3f5a7c9e2046", DefaultNamespaceID: 4, Revision: 57, NodeID: "meta-2", Role: "follower", Term: 3, LeaderID: "meta-1",
		LeaderAddr: "192.0.2.1:7379", CommitIndex: 57, Voters: []adminapi.Voter{{ID: "meta-1", ClusterAddr: "192.0.2.1:7379", HTTPAddr: "192.0.2.1:8379", Live: new(true)}},
		FormatVersion: 2, DefaultDurability: "async", RequireToken: true, TokenKey: exampleHash[:8],
	}
	r.authority = adminapi.Authority{
		Revision: 57, Unrenewed: []string{"data-2"},
		Certificate: adminapi.AuthorityCert{SHA256: strings.Repeat("0f8d2c4b6a1e3957", 4), CreatedAt: at, NotAfter: year},
		Next:        &adminapi.AuthorityCert{SHA256: strings.Repeat("3c5a7e9b1d2f4068", 4), CreatedAt: hour, NotAfter: year},
		Nodes: []adminapi.AuthorityNode{
			{ID: "data-2", Roles: []string{"data"}, Certificate: adminapi.AuthorityCurrent}, {ID: "meta-1", Roles: []string{"meta"}, Certificate: adminapi.AuthorityNext},
		},
	}
	r.replaced = adminapi.Authority{
		Revision: 57, Unrenewed: []string{"data-2"}, Certificate: *r.authority.Next, Nodes: []adminapi.AuthorityNode{
			{ID: "data-2", Roles: []string{"data"}, Certificate: adminapi.AuthorityOlder}, {ID: "meta-1", Roles: []string{"meta"}, Certificate: adminapi.AuthorityCurrent},
		},
	}
	r.audit = audit.Record{
		Revision: 57, At: hour, Actor: r.token.ID, Source: "192.0.2.9:50123", Action: "update-namespace",
		Changes: []audit.FieldChange{{Record: "namespace", ID: "42", Field: "durability", Before: "async", After: "local"}},
	}
	r.audit.Hash = r.audit.Sum()
	return r
}

func (r *exampleRecords) addBackups(at time.Time) {
	r.schedule = &adminapi.BackupSchedule{Place: "s3://s3.example.org/backups/atoll", EveryMs: 3600000, KeepLast: 24, KeepDaily: 7, KeepWeekly: 4, SetAt: at}
	r.backup = adminapi.Backup{
		Name: "20261201t120000.000z-345-0a1b2c3d", MadeAt: at, Index: 345, KeyID: "8a9b0c1d", Node: "data-2", ClusterID: r.cluster.ClusterID, Files: 120, Bytes: 64 << 20, NewBytes: 3 << 20,
	}
	listed := r.backup
	listed.Node, listed.ClusterID = "", ""
	r.backups = adminapi.Backups{
		Revision: 57, Schedule: r.schedule, Backups: []adminapi.Backup{listed}, Log: []adminapi.BackupLog{{First: 12, Last: 400, FromAt: at, ToAt: at.Add(time.Hour)}},
		State: adminapi.BackupState{Node: "data-2", LastAt: at, LogAt: at.Add(time.Hour), Verified: r.backup.Name, VerifiedAt: at.Add(time.Minute)},
	}
}
