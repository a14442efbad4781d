package admin

import (
	"cmp"
	"strings"
	"time"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// timeMsMax is the end of the year 9999 in Unix milliseconds. encoding/json can't encode a later time.
const timeMsMax = 253_402_300_799_999

// timeOf converts Unix milliseconds to a time, clamped to a range that encoding/json can encode. An out-of-range time
// would make the whole response fail. Such times can come from old Raft logs, whose token expiries were not validated,
// and from data nodes' reports.
func timeOf(ms int64) time.Time { return time.UnixMilli(min(max(ms, 0), timeMsMax)).UTC() }

// expiryMs validates a requested token expiry and converts it to Unix milliseconds. It never returns 0 on success,
// because 0 means no expiry.
func expiryMs(at time.Time) (int64, *raftfsm.Error) {
	switch ms := at.UnixMilli(); {
	case ms <= 0:
		return 0, invalid("expires_at", "expires_at is not in the future")
	case ms > timeMsMax:
		return 0, invalid("expires_at", "expires_at must not be later than %s", timeOf(timeMsMax).Format(time.RFC3339Nano))
	default:
		return ms, nil
	}
}

// word returns the API's word for a protobuf enum: DURABILITY_ASYNC is async.
func word(name, prefix string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, prefix)), "_", "-")
}

// durabilityOf parses a durability level. An empty string means unspecified. field is the name used in the error.
func durabilityOf(field, s string) (atollpb.Durability, *raftfsm.Error) {
	switch s {
	case "":
		return atollpb.Durability_DURABILITY_UNSPECIFIED, nil
	case "async":
		return atollpb.Durability_DURABILITY_ASYNC, nil
	case "local":
		return atollpb.Durability_DURABILITY_LOCAL, nil
	case "replicated":
		return atollpb.Durability_DURABILITY_REPLICATED, nil
	case "durable":
		return atollpb.Durability_DURABILITY_DURABLE, nil
	}
	return 0, invalid(field, "%s %q is unknown: use async, local, replicated or durable", field, s)
}

func durabilityWord(d atollpb.Durability) string { return word(d.String(), "DURABILITY_") }

// evictionOf parses an eviction policy. An empty string means noeviction.
func evictionOf(s string) (atollpb.EvictionPolicy, *raftfsm.Error) {
	policy, err := atollpb.ParseEvictionPolicy(cmp.Or(s, adminapi.NoEviction))
	if err != nil {
		return 0, invalid("eviction", "eviction: %v", err)
	}
	return policy, nil
}

func roleOf(s string) (atollpb.Role, *raftfsm.Error) {
	switch s {
	case "read-only":
		return atollpb.Role_ROLE_READ_ONLY, nil
	case "", "read-write":
		return atollpb.Role_ROLE_READ_WRITE, nil
	case "owner":
		return atollpb.Role_ROLE_OWNER, nil
	case "viewer":
		return atollpb.Role_ROLE_VIEWER, nil
	case "operator":
		return atollpb.Role_ROLE_OPERATOR, nil
	case "admin":
		return atollpb.Role_ROLE_ADMIN, nil
	}
	return 0, invalid("role", "role %q is unknown: use read-only, read-write, owner, viewer, operator or admin", s)
}

func namespaceJSON(n *atollpb.Namespace) adminapi.Namespace {
	out := adminapi.Namespace{
		ID: n.Id, Name: n.Name, State: stateWord(n), Durability: durabilityWord(n.Durability),
		Limits: limitsJSON(n.Limits), NotifyEvents: n.NotifyEvents,
		CreatedAt: timeOf(n.CreatedMs), ModifiedAt: timeOf(cmp.Or(n.ModifiedMs, n.CreatedMs)), ModifiedRevision: n.ModifiedRevision,
		Labels: labelsJSON(n.Labels), Group: raftfsm.OwnerGroupIDs(n)[0], Move: moveJSON(raftfsm.RootShard(n), nil), Shards: shardsJSON(n), Reshard: reshardJSON(n),
		GroupSelector: labelsJSON(n.Placement.GetSelector()),
	}
	copySwitches(&out, n)
	if n.Eviction.Evicts() {
		out.Eviction = n.Eviction.Name()
	}
	return out
}

func labelsJSON(labels []*atollpb.Label) map[string]string {
	if len(labels) == 0 {
		return nil
	}
	out := make(map[string]string, len(labels))
	for _, l := range labels {
		out[l.Key] = l.Value
	}
	return out
}

func tokenJSON(t *atollpb.Token, namespace string) adminapi.Token {
	out := adminapi.Token{
		ID: t.Id, Namespace: namespace, NamespaceID: t.NamespaceId, Role: roleWord(t.Role), Rules: t.Rules, User: t.User, Label: t.Label, CreatedAt: timeOf(t.CreatedMs),
		ReplacedBy: t.ReplacedBy, ModifiedRevision: t.ModifiedRevision, Temporary: t.Origin.GetEndsWith() != "", Exempt: t.Exempt,
	}
	if t.ExpiresMs != 0 {
		out.ExpiresAt = new(timeOf(t.ExpiresMs))
	}
	return out
}

func nodeJSON(n *atollpb.Node) adminapi.Node {
	return adminapi.Node{
		ID: n.Id, Incarnation: n.Incarnation, RESPAddr: n.RespAddr, RESPTLSAddr: n.RespTlsAddr, ClusterAddr: n.ClusterAddr, Zone: n.Zone, Region: n.Region,
		Version: n.Version, RegisteredAt: timeOf(n.RegisteredMs),
	}
}

func reportJSON(r control.Report) *adminapi.NodeReport {
	state := "unknown"
	if r.State != atollpb.NodeState_NODE_STATE_UNSPECIFIED {
		state = word(r.State.String(), "NODE_STATE_")
	}
	out := &adminapi.NodeReport{
		AgeMs: r.Age.Milliseconds(), State: state, Note: r.Note, ViewRevision: r.ViewRevision,
		Written: adminapi.Position{
			HistoryID: r.Written.GetHistoryId(), Epoch: r.Written.GetEpoch(), Index: r.Written.GetIndex(),
		},
		SyncedIndex: r.SyncedIndex, CommitIndex: r.CommitIndex, AppliedIndex: r.AppliedIndex,
		Keys: r.Keys, Bytes: r.Bytes, LostKeys: r.LostKeys, ImportingNamespaces: len(r.ImportingNamespaces),
	}
	if d := r.Disk; d != nil {
		out.Disk = &adminapi.DiskUse{
			DataBytes: d.DataBytes, LogBytes: d.LogBytes, LostWritesBytes: d.LostWritesBytes, SavesBytes: d.SavesBytes, OtherBytes: d.OtherBytes,
			FreeBytes: d.FreeBytes, CapacityBytes: d.CapacityBytes, FullInMs: d.FullInMs,
		}
	}
	if ms := r.Backup.GetLastMs(); ms != 0 {
		out.LastBackupAt = new(timeOf(ms))
	}
	if r.RestoreWindowMs != 0 {
		out.RestoreWindowStart = new(timeOf(r.RestoreWindowMs))
	}
	return out
}
