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
	Lists    []LostList `json:"lists" doc:"one list for each time that the node rejoined with lost writes, newest first"`
	Keys     []LostKey  `json:"keys" doc:"a page of the lost keys; after a restore, the keys that were not written back"`
	Restored uint64     `json:"restored" doc:"number of keys that this call wrote back, or whose value the cluster already has"`
	Next     string     `json:"next,omitempty" doc:"pass this as after to continue; empty at the end"`
}

// LostList summarizes the unreplicated writes that a node saved when it rejoined its group after one failover.
type LostList struct {
	MadeAt         time.Time       `json:"made_at"`
	Reason         string          `json:"reason" doc:"the primary's explanation of why the node's entries diverge from the cluster's"`
	Keys           uint64          `json:"keys"`
	Bytes          uint64          `json:"bytes"`
	Unchanged      uint64          `json:"unchanged" doc:"number of keys that have not changed since the failover and can be written back"`
	Changed        uint64          `json:"changed" doc:"number of keys that have changed since the failover"`
	Unknown        uint64          `json:"unknown" doc:"number of keys whose state can no longer be determined from the primary's log"`
	Restored       uint64          `json:"restored" doc:"number of keys that the cluster has again"`
	Unacknowledged uint64          `json:"unacknowledged,omitempty" doc:"number of keys whose writes no client was told had succeeded; they are no loss"`
	Namespaces     []LostNamespace `json:"namespaces" doc:"the affected namespaces, those with the most keys first"`
	Save           string          `json:"save,omitempty" doc:"a save on the node that holds all of its rows, if the list is incomplete"`
}

// LostNamespace counts the keys of one namespace whose writes were lost in a failover.
type LostNamespace struct {
	Name string `json:"name" doc:"the namespace's name, or id:NUMBER if it no longer exists"`
	Keys uint64 `json:"keys"`
}

// LostKey is a key whose latest writes were lost in a failover.
type LostKey struct {
	Namespace string    `json:"namespace"`
	DB        uint32    `json:"db"`
	Key       string    `json:"key" doc:"the key, quoted if it isn't printable, and truncated after 1024 bytes"`
	What      string    `json:"what" enum:"written,removed,emptied" doc:"the kind of change; emptied applies to a whole database"`
	Type      string    `json:"type,omitempty" doc:"type of the value"`
	Bytes     uint64    `json:"bytes" doc:"size of the value as serialized by DUMP"`
	At        time.Time `json:"at" doc:"time of the last lost write"`
	State     string    `json:"state" enum:"unchanged,changed,unknown,restored,unacknowledged"`
	Value     string    `json:"value,omitempty" doc:"the first 200 bytes of the value as text, if values were requested; if it can't be shown, the reason in parentheses"`
	Refused   string    `json:"refused,omitempty" doc:"why the key was not written back"`
}

// RestoreLost is a request to recover the writes that a failover lost, by writing them to the current primary.
type RestoreLost struct {
	Namespace string `json:"namespace,omitempty" doc:"write back only keys of this namespace"`
	Overwrite bool   `json:"overwrite,omitempty" doc:"also write back keys that have changed since the failover"`
	Into      string `json:"into,omitempty" doc:"an existing namespace that receives the values instead of the original one; requires namespace"`
	After     string `json:"after,omitempty" doc:"the next value of the previous response"`
}

func lostOf(id string) target { return node(id).withSuffix("/lost") }

// LostWrites returns one page of the writes that a failover lost and that a data node has preserved. If namespace is
// not empty, only that namespace's writes are listed.
func (c *Client) LostWrites(ctx context.Context, id, namespace, after string, limit int) (LostWrites, error) {
	return c.lostWrites(ctx, id, namespace, after, url.Values{"limit": {strconv.Itoa(limit)}})
}

// LostWritesWithValues is like LostWrites, but also returns the first bytes of each key's value.
func (c *Client) LostWritesWithValues(ctx context.Context, id, namespace, after string, limit int) (LostWrites, error) {
	return c.lostWrites(ctx, id, namespace, after, url.Values{"limit": {strconv.Itoa(limit)}, "values": {"true"}})
}

func (c *Client) lostWrites(ctx context.Context, id, namespace, after string, q url.Values) (LostWrites, error) {
	for name, value := range map[string]string{"namespace": namespace, "after": after} {
		if value != "" {
			q.Set(name, value)
		}
	}
	return call[LostWrites](ctx, c, http.MethodGet, lostOf(id).withSuffix("?"+q.Encode()), nil)
}

// RestoreLostWrites recovers one batch of the writes that a failover lost and that a data node has preserved. The response's
// Next field is the cursor for the following batch. It is safe to retry.
func (c *Client) RestoreLostWrites(ctx context.Context, id string, in RestoreLost) (LostWrites, error) {
	return call[LostWrites](ctx, c, http.MethodPost, lostOf(id).withSuffix("/restore"), in)
}

// RemoveLostWrites makes a data node discard all the writes that it preserved after failovers lost them.
func (c *Client) RemoveLostWrites(ctx context.Context, id string) (LostWrites, error) {
	return call[LostWrites](ctx, c, http.MethodDelete, lostOf(id), nil)
}
