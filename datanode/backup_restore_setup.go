package datanode

import (
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/internal/backupjob"
	"github.com/atolldb/atoll/datanode/restore"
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

// newBackupScheduler returns the scheduler that makes the group's backups while the metadata leader assigns that task
// to this node.
func (n *Node) newBackupScheduler() *backupjob.Scheduler {
	return backupjob.NewScheduler(n.cfg.Backup, backupjob.Node{
		ID: n.cfg.NodeID, Identity: n.identity, Views: n.views, Member: n.member, Retention: n.retention.Clock, Log: n.cfg.Log,
		ReadMetaSnapshot: n.meta.ReadMetaSnapshot,
	})
}

// newRestoreJobs returns the job runner that restores a single namespace to a point in time.
func (n *Node) newRestoreJobs() *restore.Jobs {
	return restore.New(restore.Config{
		Past: n.member.FindPointInTime, Backups: n.backups, Empty: n.member.NewEmptyPointInTime, Conn: n.conns.Get, BytesPerSecond: n.cfg.SyncRateBytes,
		Views: n.views, Group: n.member.GroupID, Now: time.Now, Logger: n.cfg.Log, Keys: n.executor,
	})
}
