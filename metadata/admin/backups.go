package admin

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/cluster/metakey"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	backupplace "github.com/atolldb/atoll/rpc/place"
)

// registerBackups registers the operations on data backups. The schedule is part of the metadata. Requests about
// existing backups are forwarded to a data node, because only data nodes have the storage credentials.
func (a *api) registerBackups(h huma.API) {
	const all, one = "/v1/backups", "/v1/backups/{backup}"
	register(h, http.MethodGet, all, "list-backups", "List the backups of the data, with their schedule", a.listBackups)
	register(h, http.MethodPatch, all, "schedule-backups", "Change the destination, schedule and retention of backups", a.scheduleBackups)
	register(h, http.MethodPost, all, "run-backup", "Start a backup in every group", a.runBackup)
	register(h, http.MethodGet, one, "show-backup", "Show a backup", a.showBackup)
	register(h, http.MethodPost, one+"/verify", "verify-backup", "Start verifying a backup; the list of backups shows the result", a.verifyBackup)
}

// backupsWait is the timeout of a backup request to a data node, which may have to query the storage.
const backupsWait = time.Minute

// The defaults for the fields that the first schedule leaves unset.
const (
	backupEvery      = 6 * time.Hour
	backupKeepLast   = 4
	backupKeepDaily  = 7
	backupKeepWeekly = 4
)

type scheduleBackupsInput struct {
	ChangeParams
	Body adminapi.ScheduleBackups
}

func (a *api) scheduleBackups(ctx context.Context, in *scheduleBackupsInput) (*reply[adminapi.ScheduledBackups], error) {
	old, body := callerOf(ctx).state.Cluster().GetBackups(), in.Body
	command := &raftfsm.ScheduleBackups{}
	if !body.Off {
		command.Place = cmp.Or(body.Place, old.GetPlace())
		if command.Place == "" {
			return nil, invalidAt("body.place", "place is missing: give the backup destination as an absolute path or s3://HOST/BUCKET/PREFIX")
		}
		if _, err := backupplace.Parse(command.Place); err != nil {
			return nil, invalidAt("body.place", "%s", err)
		}
		command.MetaRecipient = old.GetMetaRecipient()
		if body.MetaRecipient != nil {
			command.MetaRecipient = *body.MetaRecipient
		}
		if body.MetaRecipient != nil || body.Place != "" {
			if err := a.checkMetaRecipient(ctx, command.MetaRecipient, command.Place); err != nil {
				return nil, err
			}
		}
		if body.Place != "" {
			if err := a.checkBackupDestination(ctx, body.Place, strings.TrimRight(body.Place, "/") != strings.TrimRight(old.GetPlace(), "/")); err != nil {
				return nil, err
			}
		}
		if old == nil {
			old = &atollpb.BackupSchedule{EveryMs: backupEvery.Milliseconds(), KeepLast: backupKeepLast, KeepDaily: backupKeepDaily, KeepWeekly: backupKeepWeekly}
		}
		command.EveryMs, command.KeepLast = cmp.Or(body.EveryMs, old.EveryMs), uint64(cmp.Or(body.KeepLast, int(old.KeepLast)))
		command.KeepDaily, command.KeepWeekly = uint64(old.KeepDaily), uint64(old.KeepWeekly)
		if body.KeepDaily != nil {
			command.KeepDaily = uint64(*body.KeepDaily)
		}
		if body.KeepWeekly != nil {
			command.KeepWeekly = uint64(*body.KeepWeekly)
		}
	}
	result, state, err := a.proposeAndRead(ctx, command, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.ScheduledBackups]{adminapi.ScheduledBackups{
		Change: a.changeResponse(ctx, result, in.ChangeParams), Schedule: scheduleJSON(state.Cluster().GetBackups()),
	}}, nil
}

// BackupGroupParams selects the groups that a request about backups concerns.
type BackupGroupParams struct {
	Group uint32 `query:"group" doc:"only this group; if absent, the request covers every group that has data, and fails if any of them fails"`
}

func (a *api) listBackups(ctx context.Context, in *BackupGroupParams) (*reply[adminapi.Backups], error) {
	state := callerOf(ctx).state
	out := adminapi.Backups{Revision: state.Revision(), Schedule: scheduleJSON(state.Cluster().GetBackups()), Backups: []adminapi.Backup{}, Log: []adminapi.BackupLog{}}
	if out.Schedule == nil {
		return &reply[adminapi.Backups]{out}, nil
	}
	answers, err := a.sendBackupRequests(ctx, in.Group, atollpb.BackupsOp_BACKUPS_OP_LIST, "")
	if err != nil {
		return nil, err
	}
	out.State = backupStateJSON(answers[0])
	for _, got := range answers {
		if len(answers) > 1 {
			out.Groups = append(out.Groups, backupStateJSON(got))
		}
		for _, b := range got.Backups {
			out.Backups = append(out.Backups, backupJSON(got.group, b))
		}
		for _, l := range got.Log {
			out.Log = append(out.Log, adminapi.BackupLog{Group: got.group, First: l.First, Last: l.Last, FromAt: timeOf(l.FromMs), ToAt: timeOf(l.ToMs)})
		}
	}
	return &reply[adminapi.Backups]{out}, nil
}

func (a *api) runBackup(ctx context.Context, in *BackupGroupParams) (*reply[adminapi.BackupState], error) {
	if _, err := a.auditRequest(ctx, "run-backup", onGroups(ctx, in.Group)); err != nil {
		return nil, err
	}
	answers, err := a.sendBackupRequests(ctx, in.Group, atollpb.BackupsOp_BACKUPS_OP_RUN, "")
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.BackupState]{backupStateJSON(answers[0])}, nil
}

// BackupInput names a backup.
type BackupInput struct {
	Backup string `path:"backup" doc:"the backup's name, or latest for each group's newest backup; the response is that of the first group"`
}

type backupInput struct {
	BackupInput
	BackupGroupParams
}

// name returns the backup's name as data nodes expect it, where "" means the newest backup.
func (in BackupInput) name() string {
	if in.Backup == "latest" {
		return ""
	}
	return in.Backup
}

func (a *api) showBackup(ctx context.Context, in *backupInput) (*reply[adminapi.Backup], error) {
	answers, err := a.sendBackupRequests(ctx, in.Group, atollpb.BackupsOp_BACKUPS_OP_SHOW, in.name())
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.Backup]{backupJSON(answers[0].group, answers[0].Backups[0])}, nil
}

func (a *api) verifyBackup(ctx context.Context, in *backupInput) (*reply[adminapi.BackupState], error) {
	if _, err := a.auditRequest(ctx, "verify-backup", onGroups(ctx, in.Group), onCluster(ctx, "backup", in.Backup)); err != nil {
		return nil, err
	}
	answers, err := a.sendBackupRequests(ctx, in.Group, atollpb.BackupsOp_BACKUPS_OP_VERIFY, in.name())
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.BackupState]{backupStateJSON(answers[0])}, nil
}

// sendBackupRequest fills in the common fields of a backup request, and sends the request to a data node.
func (a *api) sendBackupRequest(ctx context.Context, n *atollpb.Node, r *atollpb.BackupsRequest) (*atollpb.BackupsResponse, error) {
	conn, err := a.DataConn(n.ClusterAddr)
	if err != nil {
		return nil, a.toProblem(err)
	}
	caller := callerOf(ctx)
	r.ClusterId, r.ToNodeId, r.WireVersion, r.TokenId, r.Revision = caller.state.Cluster().GetClusterId(), n.Id, rpc.WireVersion, caller.tokenID, caller.state.Revision()
	ctx, cancel := context.WithTimeout(ctx, backupsWait)
	defer cancel()
	// Don't wait for a connection. A node that has just stopped still counts as live for a while, until another node
	// takes over the backups.
	got, err := atollpb.NewReplicationClient(conn).Backups(ctx, r, grpc.WaitForReady(false))
	switch said := status.Convert(err); said.Code() {
	case codes.OK:
		return got, nil
	case codes.NotFound:
		return nil, newProblem(adminapi.CodeNotFound, "%s", said.Message())
	case codes.FailedPrecondition:
		return nil, newProblem(adminapi.CodePrecondition, "data node %q: %s", n.Id, said.Message())
	default:
		return nil, newProblem(adminapi.CodeUnavailable, "the request for the backups to data node %q failed: %s", n.Id, said.Message())
	}
}

func scheduleJSON(s *atollpb.BackupSchedule) *adminapi.BackupSchedule {
	if s == nil {
		return nil
	}
	return &adminapi.BackupSchedule{
		Place: s.Place, EveryMs: s.EveryMs, KeepLast: int(s.KeepLast), KeepDaily: int(s.KeepDaily), KeepWeekly: int(s.KeepWeekly), SetAt: timeOf(s.SetMs),
		MetaKeyID: metakey.ID(s.MetaRecipient),
	}
}

func backupJSON(group uint32, b *atollpb.StoredBackup) adminapi.Backup {
	return adminapi.Backup{
		Group: group, Name: b.Name, MadeAt: timeOf(b.MadeMs), Index: b.Index, KeyID: b.KeyId,
		Node: b.NodeId, ClusterID: b.ClusterId, Files: b.Files, Bytes: b.Bytes, NewBytes: b.NewBytes, MetaKeyID: b.MetaKeyId,
	}
}

func backupStateJSON(got backupAnswer) adminapi.BackupState {
	s := got.GetState()
	at := func(ms int64) time.Time {
		if ms == 0 {
			return time.Time{}
		}
		return timeOf(ms)
	}
	return adminapi.BackupState{
		Group: got.group, Node: got.node, Running: s.GetRunning(), Files: s.GetFiles(), FilesDone: s.GetFilesDone(), Bytes: s.GetBytes(), LastAt: at(s.GetLastMs()), LogAt: at(s.GetLogMs()),
		Error: s.GetError(), ErrorAt: at(s.GetErrorMs()), Verifying: s.GetVerifying(), VerifyFiles: s.GetVerifyFiles(), VerifyFilesDone: s.GetVerifyFilesDone(),
		Verified: s.GetVerified(), VerifiedAt: at(s.GetVerifiedMs()), VerifyError: s.GetVerifyError(), Damaged: s.GetDamaged(),
		AskedAt: at(got.GetAskedMs()), BytesDone: got.GetRun().GetDone(), BytesTotal: got.GetRun().GetTotal(),
		VerifyBytesDone: got.GetVerify().GetDone(), VerifyBytesTotal: got.GetVerify().GetTotal(),
	}
}
