package adminapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// LostWrites describes the writes that a failover lost: writes that only one data node had, and that it preserved when
// it rejoined its group.
type LostWrites struct {
	Lists    []LostList `json:"lists" doc:"one for each return of the node with such writes, the newest first"`
	Keys     []LostKey  `json:"keys" doc:"a page of them, or, of a restore, those that were not written back"`
	Restored uint64     `json:"restored" doc:"keys that this call has written back, or whose value the cluster has"`
	Next     string     `json:"next,omitempty" doc:"pass as after to go on; empty at the end"`
}

// LostList summarizes the lost writes that a node preserved on one occasion of rejoining its group.
type LostList struct {
	MadeAt     time.Time       `json:"made_at"`
	Reason     string          `json:"reason" doc:"the primary's word on why the node's entries are not the cluster's"`
	Keys       uint64          `json:"keys"`
	Bytes      uint64          `json:"bytes"`
	Unchanged  uint64          `json:"unchanged" doc:"keys that nobody has changed since the failover: they can be written back"`
	Changed    uint64          `json:"changed" doc:"keys that somebody has changed since"`
	Unknown    uint64          `json:"unknown" doc:"keys of which the primary's log no longer tells"`
	Restored   uint64          `json:"restored" doc:"keys that the cluster has again"`
	Namespaces []LostNamespace `json:"namespaces" doc:"the one with most keys first"`
	Save       string          `json:"save,omitempty" doc:"a save on the node with all of its rows, where the list hasn't all"`
}

// LostNamespace is how many lost keys a namespace has.
type LostNamespace struct {
	Name string `json:"name" doc:"or id:NUMBER of one that is gone"`
	Keys uint64 `json:"keys"`
}

// LostKey is a key that lost writes have changed.
type LostKey struct {
	Namespace string    `json:"namespace"`
	DB        uint32    `json:"db"`
	Key       string    `json:"key" doc:"quoted where it isn't printable, and cut behind 1024 bytes"`
	What      string    `json:"what" enum:"written,removed,emptied" doc:"emptied is a whole database"`
	Type      string    `json:"type,omitempty" doc:"of the value"`
	Bytes     uint64    `json:"bytes" doc:"of the value as DUMP has it"`
	At        time.Time `json:"at" doc:"of the last lost write"`
	State     string    `json:"state" enum:"unchanged,changed,unknown,restored"`
	Value     string    `json:"value,omitempty" doc:"the first 200 bytes of the value as text, if values were asked for; in parentheses, why it isn't shown"`
	Refused   string    `json:"refused,omitempty" doc:"why it was not written back"`
}

// RestoreLost asks for lost writes to be written back.
type RestoreLost struct {
	Namespace string `json:"namespace,omitempty" doc:"only of this one"`
	Overwrite bool   `json:"overwrite,omitempty" doc:"also keys that somebody has changed since"`
	Into      string `json:"into,omitempty" doc:"an existing namespace that gets the values in place of their own; needs namespace"`
	After     string `json:"after,omitempty" doc:"next of the answer before"`
}

func lostOf(id string) target { return node(id).then("/lost") }

// LostWrites returns one page of the lost writes that a data node has preserved. A non-empty namespace filters them.
func (c *Client) LostWrites(ctx context.Context, id, namespace, after string, limit int) (LostWrites, error) {
	return c.lostWrites(ctx, id, namespace, after, url.Values{"limit": {strconv.Itoa(limit)}})
}

// LostValues is LostWrites with the beginning of each key's value.
func (c *Client) LostValues(ctx context.Context, id, namespace, after string, limit int) (LostWrites, error) {
	return c.lostWrites(ctx, id, namespace, after, url.Values{"limit": {strconv.Itoa(limit)}, "values": {"true"}})
}

func (c *Client) lostWrites(ctx context.Context, id, namespace, after string, q url.Values) (LostWrites, error) {
	for name, value := range map[string]string{"namespace": namespace, "after": after} {
		if value != "" {
			q.Set(name, value)
		}
	}
	return call[LostWrites](ctx, c, http.MethodGet, lostOf(id).then("?"+q.Encode()), nil)
}

// RestoreLost writes one batch of a data node's lost writes back to the cluster. The response's Next continues with the
// following batch. It is safe to retry.
func (c *Client) RestoreLost(ctx context.Context, id string, in RestoreLost) (LostWrites, error) {
	return call[LostWrites](ctx, c, http.MethodPost, lostOf(id).then("/restore"), in)
}

// RemoveLost deletes all lost writes that a data node has preserved.
func (c *Client) RemoveLost(ctx context.Context, id string) (LostWrites, error) {
	return call[LostWrites](ctx, c, http.MethodDelete, lostOf(id), nil)
}
