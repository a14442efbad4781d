package datanode

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/backupjob"
	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/restore"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
)

type (
	// BackupConfig holds a node's own backup settings: storage credentials, encryption key and rates.
	BackupConfig = backupjob.Config
	// Fetch downloads a backup into a directory, in the format that OpenSave reads. It needs no running cluster.
	Fetch = backupjob.Fetch
	// FetchResult describes a fetched backup, and how far it was rolled forward with the archived log and metadata.
	FetchResult = backupjob.FetchResult
	// FetchedBackup describes the backup that a Fetch downloaded.
	FetchedBackup = backupjob.FetchedBackup
)

// NewBackupKey returns a random encryption key for BackupConfig.Key.
func NewBackupKey() (string, error) { return backup.NewKey() }

// checkBackupKey lets an invalid key fail the start, and not the first backup.
func (n *Node) checkBackupKey() error {
	_, err := backup.ParseKey(n.cfg.Backup.Key)
	return err
}

// buildBackups builds the scheduler, which makes the group's backups while the metadata leader assigns that task to this node, and
// the job runner that restores a single namespace to a point in time. It needs the executor.
func (n *Node) buildBackups() {
	n.backups = backupjob.NewScheduler(n.cfg.Backup, backupjob.Node{
		ID:               n.cfg.NodeID,
		Identity:         n.identity,
		Views:            n.views,
		Member:           n.member,
		ReadMetaSnapshot: n.meta.ReadMetaSnapshot,
		Retention:        n.retention.Clock,
		Log:              n.cfg.Log,
	})
	n.restores = restore.New(restore.Config{
		Past:           n.member.FindPointInTime,
		Empty:          n.member.NewEmptyPointInTime,
		Backups:        n.backups,
		Keys:           n.sessions.executor,
		Views:          n.views,
		Group:          n.member.GroupID,
		Conn:           n.conns.Get,
		BytesPerSecond: n.cfg.SyncRateBytes,
		Now:            time.Now,
		Logger:         n.cfg.Log,
	})
}

func (n *Node) registerRestores(s grpc.ServiceRegistrar) {
	atollpb.RegisterPastDataServer(s, pastDataServer{n: n})
}

func (n *Node) startBackups(start startFunc) {
	start("make backups", unfailing(n.backups.Run))
}

// closeBackups ends the jobs that requests have started, which outlive Run.
func (n *Node) closeBackups() {
	if n.restores == nil { // Open has failed.
		return
	}
	n.restores.Close()
	n.backups.Close()
}

// Save implements command.Node. It starts a save (an on-disk snapshot, as for BGSAVE). If wait is set, it blocks until
// the save ends.
func (n *Node) Save(ctx context.Context, wait bool) error {
	done, err := n.member.BeginSave()
	switch {
	case errors.Is(err, save.ErrBusy):
		return command.ErrSaving
	case err != nil || !wait:
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done(): // The save continues in the background.
		return ctx.Err()
	}
}

// Saves implements command.Node. It returns the status of the running save and of the last one.
func (n *Node) Saves() command.Saves { return command.Saves(n.member.SaveStatus()) }

func (s *replicationServer) Backups(ctx context.Context, r *atollpb.BackupsRequest) (*atollpb.BackupsResponse, error) {
	return s.n.backups.HandleRequest(ctx, r)
}

// Restore starts, shows or stops a point-in-time restore of a namespace on this primary.
func (s *replicationServer) Restore(ctx context.Context, r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
	store, err := s.n.member.PrimaryStore(ctx, r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	if err != nil {
		return nil, err
	}
	return s.n.restores.HandleRequest(ctx, store, r)
}

// pastDataServer implements atollpb.PastDataServer.
type pastDataServer struct {
	atollpb.UnimplementedPastDataServer
	n *Node
}

// ReadPast sends a namespace's data of a past time to the primary of another group, or from a replica to its primary.
func (s pastDataServer) ReadPast(r *atollpb.RestoreRequest, stream grpc.ServerStreamingServer[atollpb.PastFrame]) error {
	if err := recipient.Of(r).Check(s.n.identity.ClusterID(), s.n.cfg.NodeID); err != nil {
		return err
	}
	store, err := s.n.member.PrimaryStore(stream.Context(), r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	if err != nil { // This node is not the primary.
		return s.n.restores.StreamSourceRows(nil, r, stream)
	}
	return s.n.restores.StreamSourceRows(store, r, stream)
}

// RestoreParts carries out this group's parts of a restore that the primary of another group coordinates.
func (s pastDataServer) RestoreParts(stream atollpb.PastData_RestorePartsServer) error {
	r, err := stream.Recv()
	if err != nil {
		return err
	}
	store, err := s.n.member.PrimaryStore(stream.Context(), r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	if err != nil {
		return err
	}
	return s.n.restores.ServeParts(store, r, stream)
}

func (n *Node) restoreMetrics() prometheus.Collector {
	return metric.New(nil, func(emit func(time.Time, ...string)) { emit(n.member.RestoreWindow()) },
		metric.Of("atoll_restore_window_start_timestamp_seconds",
			"Unix time of the earliest point that the node's scheduled saves can restore. 0 if there is none.", func(t time.Time) float64 {
				if t.IsZero() {
					return 0
				}
				return float64(t.UnixMilli()) / 1000
			}))
}
