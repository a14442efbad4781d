package adminapi

import (
	"context"
	"net/http"
	"time"
)

// FlushedData lists the flushes (FLUSHALL or FLUSHDB) of a namespace whose data is still retained and can be restored.
type FlushedData struct {
	Flushes []Flush `json:"flushes" doc:"the flushes, newest first"`
}

// Flush is one FLUSHALL or FLUSHDB, or another operation that replaced the contents of these databases.
type Flush struct {
	ID         uint64            `json:"id"`
	At         time.Time         `json:"at"`
	Until      time.Time         `json:"until" doc:"when the flushed data is deleted; it may be deleted earlier if disk space is low"`
	Databases  []FlushedDatabase `json:"databases"`
	Slots      int               `json:"slots,omitempty" doc:"the number of hash slots that were flushed, if not all were; a cluster client flushes each group separately"`
	Incomplete string            `json:"incomplete,omitempty" doc:"why the flush can't be undone in all of its shards"`
}

// FlushedDatabase is the size of a database at the time it was flushed.
type FlushedDatabase struct {
	DB    uint32 `json:"db"`
	Keys  uint64 `json:"keys"`
	Bytes uint64 `json:"bytes" doc:"size of the keys and values"`
}

// Unflush is a request to undo a flush.
type Unflush struct {
	Flush   uint64 `json:"flush" minimum:"1" maximum:"9007199254740991" doc:"id of the flush to undo"`
	Partial bool   `json:"partial,omitempty" doc:"undo an incomplete flush in the shards that still have it"`
}

// UndoableFlushes lists the flushes of a namespace that can still be undone.
func (c *Client) UndoableFlushes(ctx context.Context, name string) (FlushedData, error) {
	return call[FlushedData](ctx, c, http.MethodGet, namespace(name).withSuffix("/flushes"), nil)
}

// UndoFlush restores the data that a flush deleted, and returns the updated list of flushes. The data that the databases
// held before this call is retained and appears in that list.
func (c *Client) UndoFlush(ctx context.Context, name string, in Unflush) (FlushedData, error) {
	return call[FlushedData](ctx, c, http.MethodPost, namespace(name).withSuffix("/unflush"), in)
}
