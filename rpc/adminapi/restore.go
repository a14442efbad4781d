package adminapi

import (
	"context"
	"net/http"
	"time"
)

// RestoreNamespace is a request for a point-in-time restore of a namespace.
type RestoreNamespace struct {
	At   *time.Time `json:"at,omitempty" doc:"the moment; absent: now, which makes a copy and takes into"`
	Into string     `json:"into,omitempty" minLength:"1" maxLength:"255" doc:"a new namespace, or an empty one, that gets the data; absent: the namespace's own data is replaced, and kept aside as after a flush" example:"acme-copy"`
	Only string     `json:"only,omitempty" minLength:"1" maxLength:"1024" doc:"only keys that match this pattern of KEYS: they are written over those that are there" example:"user:*"`
}

// The states of a restore.
const (
	RestoreRunning = "running"
	RestoreDone    = "done"
	RestoreFailed  = "failed"
)

// Restore describes the running restore of a group's primary, or else its most recent restore since the process
// started.
type Restore struct {
	ID        string     `json:"id"`
	State     string     `json:"state" enum:"running,done,failed" doc:"failed: the namespace is as it was, but for keys of only that were written"`
	Namespace string     `json:"namespace" doc:"whose data it is, by the name that it had"`
	Into      string     `json:"into" doc:"the namespace that gets it"`
	At        *time.Time `json:"at,omitempty" doc:"absent: as it was when the restore began"`
	Only      string     `json:"only,omitempty"`
	Step      string     `json:"step" doc:"what it does, or did last"`
	Done      uint64     `json:"done" doc:"of the step: milliseconds of the log, keys or bytes"`
	Most      uint64     `json:"most" doc:"that done comes to, about; 0: not known"`
	Keys      uint64     `json:"keys" doc:"that it restores"`
	Refused   uint64     `json:"refused" doc:"keys of only that were not taken"`
	Why       string     `json:"why,omitempty" doc:"of a failure, or of the first key that was refused"`
	BegunAt   time.Time  `json:"begun_at"`
	EndedAt   *time.Time `json:"ended_at,omitempty"`
}

// BegunRestore answers RestoreNamespace.
type BegunRestore struct {
	Change
	Restore Restore `json:"restore"`
}

// RestoreList is the restores that the groups' primaries know of.
type RestoreList struct {
	Restores []Restore `json:"restores" doc:"one for each group at most: the one under way, or the last one"`
}

// RestoreNamespace starts a restore, which continues in the background. Restores reports its progress.
func (c *Client) RestoreNamespace(ctx context.Context, name string, in RestoreNamespace, opts ...Option) (BegunRestore, error) {
	return call[BegunRestore](ctx, c, http.MethodPost, namespace(name).then("/restore"), in, opts...)
}

// Restores returns the running or most recent restore of each group.
func (c *Client) Restores(ctx context.Context) (RestoreList, error) {
	return call[RestoreList](ctx, c, http.MethodGet, at("/v1/restores"), nil)
}

// StopRestore cancels a running restore, which leaves the namespace as it was. It has no effect on a restore that has
// ended.
func (c *Client) StopRestore(ctx context.Context, id string) (Restore, error) {
	return call[Restore](ctx, c, http.MethodDelete, at("/v1/restores").id("restore id", id), nil)
}
