package adminapi

import (
	"context"
	"net/http"
	"time"
)

// Backups holds the backup schedule, the status of the node that makes the backups, and the contents of the backup
// storage.
type Backups struct {
	Revision uint64          `json:"revision"`
	Schedule *BackupSchedule `json:"schedule,omitempty" doc:"absent: nobody has asked for backups"`
	State    BackupState     `json:"state"`
	Backups  []Backup        `json:"backups" doc:"the newest first"`
	Log      []BackupLog     `json:"log" doc:"what is stored of the group's log, the oldest first; there is a gap between two"`
}

// BackupSchedule sets the destination, the interval and the retention of backups.
type BackupSchedule struct {
	Place      string    `json:"place" doc:"an absolute path, or s3://HOST/BUCKET/PREFIX"`
	EveryMs    int64     `json:"every_ms"`
	KeepLast   int       `json:"keep_last" doc:"so many of the newest stay"`
	KeepDaily  int       `json:"keep_daily" doc:"and the last one of each of so many days"`
	KeepWeekly int       `json:"keep_weekly" doc:"and the last one of each of so many weeks"`
	SetAt      time.Time `json:"set_at"`
}

// BackupState is the status reported by the data node that makes the backups.
type BackupState struct {
	Node            string    `json:"node,omitempty" doc:"that makes the backups; absent: none yet"`
	Running         bool      `json:"running" doc:"it makes one, or is about to since one was asked for"`
	Files           uint64    `json:"files,omitempty" doc:"of that one"`
	FilesDone       uint64    `json:"files_done,omitempty"`
	Bytes           uint64    `json:"bytes,omitempty" doc:"sent for that one"`
	LastAt          time.Time `json:"last_at,omitzero" doc:"when the newest backup was made"`
	LogAt           time.Time `json:"log_at,omitzero" doc:"when the group's log was last stored up to its end"`
	Error           string    `json:"error,omitempty" doc:"why the last attempt failed"`
	ErrorAt         time.Time `json:"error_at,omitzero"`
	Verifying       string    `json:"verifying,omitempty" doc:"the backup that is being read back"`
	VerifyFiles     uint64    `json:"verify_files,omitempty"`
	VerifyFilesDone uint64    `json:"verify_files_done,omitempty"`
	Verified        string    `json:"verified,omitempty" doc:"the one that was read back last"`
	VerifiedAt      time.Time `json:"verified_at,omitzero"`
	VerifyError     string    `json:"verify_error,omitempty" doc:"why it could not be read to the end"`
	Damaged         []string  `json:"damaged,omitempty" doc:"the objects of it that are damaged, 20 at most"`

	AskedAt          time.Time `json:"asked_at,omitzero" doc:"when the node got this request, by its own clock"`
	BytesDone        uint64    `json:"bytes_done,omitempty" doc:"of bytes_total"`
	BytesTotal       uint64    `json:"bytes_total,omitempty" doc:"that the backup under way has to send and read back at most"`
	VerifyBytesDone  uint64    `json:"verify_bytes_done,omitempty" doc:"of verify_bytes_total"`
	VerifyBytesTotal uint64    `json:"verify_bytes_total,omitempty" doc:"of the backup that is being read back"`
}

// Backup describes one stored backup.
type Backup struct {
	Name   string    `json:"name"`
	MadeAt time.Time `json:"made_at"`
	Index  uint64    `json:"index" doc:"of the last entry in it: the log goes on behind"`
	KeyID  string    `json:"key_id,omitempty" doc:"tells the key that it is encrypted with from others; absent: it isn't encrypted"`
	// The following fields are set only when a single backup is requested.
	Node      string `json:"node,omitempty" doc:"that has made it"`
	ClusterID string `json:"cluster_id,omitempty"`
	Files     uint64 `json:"files,omitempty"`
	Bytes     uint64 `json:"bytes,omitempty"`
	NewBytes  uint64 `json:"new_bytes,omitempty" doc:"that no earlier backup had"`
}

// BackupLog is a contiguous range of replication log entries in the backup storage.
type BackupLog struct {
	First  uint64    `json:"first" doc:"index of its first entry"`
	Last   uint64    `json:"last"`
	FromAt time.Time `json:"from_at"`
	ToAt   time.Time `json:"to_at"`
}

// ScheduleBackups is a request to change the backup schedule. Absent fields stay unchanged, or get their defaults if
// there is no schedule yet.
type ScheduleBackups struct {
	Place      string `json:"place,omitempty" doc:"an absolute path, or s3://HOST/BUCKET/PREFIX; the storage's keys are in the configuration of each data node" example:"s3://s3.example.org/backups/atoll"`
	EveryMs    int64  `json:"every_ms,omitempty" minimum:"60000" maximum:"31622400000" doc:"at first 6 hours" example:"3600000"`
	KeepLast   int    `json:"keep_last,omitempty" minimum:"1" maximum:"10000" doc:"at first 4" example:"24"`
	KeepDaily  *int   `json:"keep_daily,omitempty" minimum:"0" maximum:"10000" doc:"at first 7" example:"7"`
	KeepWeekly *int   `json:"keep_weekly,omitempty" minimum:"0" maximum:"10000" doc:"at first 4" example:"4"`
	Off        bool   `json:"off,omitempty" doc:"no more backups are made; what is stored stays"`
}

// ScheduledBackups answers ScheduleBackups.
type ScheduledBackups struct {
	Change
	Schedule *BackupSchedule `json:"schedule,omitempty"`
}

const backupsPath = "/v1/backups"

// Backups returns the backup schedule and the stored backups.
func (c *Client) Backups(ctx context.Context) (Backups, error) {
	return call[Backups](ctx, c, http.MethodGet, at(backupsPath), nil)
}

// ShowBackup returns one backup.
func (c *Client) ShowBackup(ctx context.Context, name string) (Backup, error) {
	return call[Backup](ctx, c, http.MethodGet, at(backupsPath).id("backup", name), nil)
}

// ScheduleBackups changes the schedule.
func (c *Client) ScheduleBackups(ctx context.Context, in ScheduleBackups, opts ...Option) (ScheduledBackups, error) {
	return call[ScheduledBackups](ctx, c, http.MethodPatch, at(backupsPath), in, opts...)
}

// RunBackup starts a backup and returns without waiting for it.
func (c *Client) RunBackup(ctx context.Context) (BackupState, error) {
	return call[BackupState](ctx, c, http.MethodPost, at(backupsPath), nil)
}

// VerifyBackup starts to verify a backup by reading it back, and returns without waiting for the result.
func (c *Client) VerifyBackup(ctx context.Context, name string) (BackupState, error) {
	return call[BackupState](ctx, c, http.MethodPost, at(backupsPath).id("backup", name).then("/verify"), nil)
}
