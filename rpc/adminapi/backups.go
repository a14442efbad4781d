package adminapi

import (
	"context"
	"net/http"
	"strconv"
	"time"
)

// Backups holds the backup schedule, the status of the node that makes the backups, and the contents of the backup
// storage.
type Backups struct {
	Revision uint64          `json:"revision"`
	Schedule *BackupSchedule `json:"schedule,omitempty" doc:"the backup schedule; absent if none is configured"`
	State    BackupState     `json:"state" doc:"the state of the first group that is listed"`
	Groups   []BackupState   `json:"groups,omitempty" doc:"the state of each group; absent if only one group is listed"`
	Backups  []Backup        `json:"backups" doc:"the backups by group, newest first"`
	Log      []BackupLog     `json:"log" doc:"the archived ranges of the log by group, oldest first; a group's consecutive ranges are separated by a gap"`
}

// BackupSchedule sets the destination, the interval and the retention of backups.
type BackupSchedule struct {
	Place      string    `json:"place" doc:"the backup destination: an absolute path, or s3://HOST/BUCKET/PREFIX"`
	EveryMs    int64     `json:"every_ms"`
	KeepLast   int       `json:"keep_last" doc:"number of most recent backups to retain"`
	KeepDaily  int       `json:"keep_daily" doc:"number of days for which the last backup of the day is also retained"`
	KeepWeekly int       `json:"keep_weekly" doc:"number of weeks for which the last backup of the week is also retained"`
	SetAt      time.Time `json:"set_at"`
	MetaKeyID  string    `json:"meta_key_id,omitempty" doc:"identifies the metadata key; absent if backups don't include the metadata service's state"`
}

// BackupState is the status reported by the data node that makes a group's backups.
type BackupState struct {
	Group           uint32    `json:"group,omitempty"`
	Node            string    `json:"node,omitempty" doc:"the node that makes the backups; absent if there is none yet"`
	Running         bool      `json:"running" doc:"a backup is in progress, or has been requested and is about to start"`
	Files           uint64    `json:"files,omitempty" doc:"number of files in the running backup"`
	FilesDone       uint64    `json:"files_done,omitempty"`
	Bytes           uint64    `json:"bytes,omitempty" doc:"bytes uploaded for the running backup"`
	LastAt          time.Time `json:"last_at,omitzero" doc:"when the newest backup was made"`
	LogAt           time.Time `json:"log_at,omitzero" doc:"when the group's log was last archived in full"`
	Error           string    `json:"error,omitempty" doc:"why the last attempt failed"`
	ErrorAt         time.Time `json:"error_at,omitzero"`
	Verifying       string    `json:"verifying,omitempty" doc:"the backup that is being verified"`
	VerifyFiles     uint64    `json:"verify_files,omitempty"`
	VerifyFilesDone uint64    `json:"verify_files_done,omitempty"`
	Verified        string    `json:"verified,omitempty" doc:"the backup that was verified last"`
	VerifiedAt      time.Time `json:"verified_at,omitzero"`
	VerifyError     string    `json:"verify_error,omitempty" doc:"why the verification could not read the whole backup"`
	Damaged         []string  `json:"damaged,omitempty" doc:"the damaged objects of that backup, at most 20"`

	AskedAt          time.Time `json:"asked_at,omitzero" doc:"when the node received this request, by the node's clock"`
	BytesDone        uint64    `json:"bytes_done,omitempty" doc:"progress toward bytes_total"`
	BytesTotal       uint64    `json:"bytes_total,omitempty" doc:"upper bound on the bytes that the running backup must upload and read back"`
	VerifyBytesDone  uint64    `json:"verify_bytes_done,omitempty" doc:"progress toward verify_bytes_total"`
	VerifyBytesTotal uint64    `json:"verify_bytes_total,omitempty" doc:"size of the backup that is being verified"`
}

// Backup describes one stored backup.
type Backup struct {
	Group  uint32    `json:"group,omitempty" doc:"the group whose data the backup holds"`
	Name   string    `json:"name"`
	MadeAt time.Time `json:"made_at"`
	Index  uint64    `json:"index" doc:"index of the last log entry in the backup; the archived log continues after it"`
	KeyID  string    `json:"key_id,omitempty" doc:"identifies the encryption key; absent if the backup isn't encrypted"`
	// The following fields are set when a single backup is requested. A list has only the sizes, and only as far as they are known.
	Node      string `json:"node,omitempty" doc:"the node that made the backup"`
	ClusterID string `json:"cluster_id,omitempty"`
	Files     uint64 `json:"files,omitempty"`
	Bytes     uint64 `json:"bytes,omitempty" doc:"size of the backup's files; absent from a list if the node has not read the backup's manifest yet, can't read it, or runs an earlier release"`
	NewBytes  uint64 `json:"new_bytes,omitempty" doc:"bytes that were not in any earlier backup"`
	MetaKeyID string `json:"meta_key_id,omitempty" doc:"identifies the key of the metadata service's state; absent from a list, or if the backup doesn't include that state"`
}

// BackupLog is a contiguous range of replication log entries in the backup storage.
type BackupLog struct {
	Group  uint32    `json:"group,omitempty"`
	First  uint64    `json:"first" doc:"index of the first log entry in the range"`
	Last   uint64    `json:"last"`
	FromAt time.Time `json:"from_at"`
	ToAt   time.Time `json:"to_at"`
}

// ScheduleBackups is a request to change the backup schedule. Absent fields stay unchanged, or get their defaults if
// there is no schedule yet.
type ScheduleBackups struct {
	Place      string `json:"place,omitempty" doc:"the backup destination: an absolute path, or s3://HOST/BUCKET/PREFIX; storage credentials are configured on each data node" example:"s3://s3.example.org/backups/atoll"`
	EveryMs    int64  `json:"every_ms,omitempty" minimum:"60000" maximum:"31622400000" doc:"interval between backups in milliseconds; initially 6 hours" example:"3600000"`
	KeepLast   int    `json:"keep_last,omitempty" minimum:"1" maximum:"10000" doc:"number of most recent backups to retain; initially 4" example:"24"`
	KeepDaily  *int   `json:"keep_daily,omitempty" minimum:"0" maximum:"10000" doc:"number of daily backups to retain; initially 7" example:"7"`
	KeepWeekly *int   `json:"keep_weekly,omitempty" minimum:"0" maximum:"10000" doc:"number of weekly backups to retain; initially 4" example:"4"`
	Off        bool   `json:"off,omitempty" doc:"stop making backups; existing backups are retained"`

	MetaRecipient *string `json:"meta_recipient,omitempty" doc:"the public half (age1...) of a key other than the data nodes' backup-key, which must be set; each backup then includes the metadata service's state and private keys, encrypted to it; an empty string turns that off"`
}

// ScheduledBackups is the response to ScheduleBackups.
type ScheduledBackups struct {
	Change
	Schedule *BackupSchedule `json:"schedule,omitempty"`
}

const backupsPath = "/v1/backups"

// Backups returns the backup schedule and the stored backups of all groups.
func (c *Client) Backups(ctx context.Context) (Backups, error) {
	return c.GroupBackups(0).List(ctx)
}

// ShowBackup returns one backup.
func (c *Client) ShowBackup(ctx context.Context, name string) (Backup, error) {
	return c.GroupBackups(0).Show(ctx, name)
}

// ScheduleBackups changes the schedule.
func (c *Client) ScheduleBackups(ctx context.Context, in ScheduleBackups, opts ...Option) (ScheduledBackups, error) {
	return call[ScheduledBackups](ctx, c, http.MethodPatch, at(backupsPath), in, opts...)
}

// RunBackup starts a backup in every group, and returns the first group's state without waiting.
func (c *Client) RunBackup(ctx context.Context) (BackupState, error) {
	return c.GroupBackups(0).Run(ctx)
}

// VerifyBackup starts to verify a backup by reading it back, and returns without waiting for the result.
func (c *Client) VerifyBackup(ctx context.Context, name string) (BackupState, error) {
	return c.GroupBackups(0).Verify(ctx, name)
}

// GroupBackups makes requests about the backups of one group. They succeed while other groups are down.
type GroupBackups struct {
	client *Client
	query  string
}

// GroupBackups returns the backups of the group with this ID, or those of all groups if it is 0.
func (c *Client) GroupBackups(group uint32) GroupBackups {
	return GroupBackups{c, groupQuery(group)}
}

// groupQuery returns the query that limits a request to one group, or nothing for the group 0.
func groupQuery(group uint32) string {
	if group == 0 {
		return ""
	}
	return "?group=" + strconv.FormatUint(uint64(group), 10)
}

// List is like Client.Backups.
func (g GroupBackups) List(ctx context.Context) (Backups, error) {
	return call[Backups](ctx, g.client, http.MethodGet, at(backupsPath).withSuffix(g.query), nil)
}

// Show is like Client.ShowBackup.
func (g GroupBackups) Show(ctx context.Context, name string) (Backup, error) {
	return call[Backup](ctx, g.client, http.MethodGet, at(backupsPath).withPathSegment("backup", name).withSuffix(g.query), nil)
}

// Run is like Client.RunBackup.
func (g GroupBackups) Run(ctx context.Context) (BackupState, error) {
	return call[BackupState](ctx, g.client, http.MethodPost, at(backupsPath).withSuffix(g.query), nil)
}

// Verify is like Client.VerifyBackup.
func (g GroupBackups) Verify(ctx context.Context, name string) (BackupState, error) {
	return call[BackupState](ctx, g.client, http.MethodPost, at(backupsPath).withPathSegment("backup", name).withSuffix("/verify"+g.query), nil)
}
