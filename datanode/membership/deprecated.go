package membership

import (
	"context"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// Deprecated: Use LastJoin.
func (i *Identity) Joined() *atollpb.JoinResponse { return i.LastJoin() }

// Deprecated: Use RecordHasData.
func (i *Identity) NoteData() error { return i.RecordHasData() }

// Deprecated: Use RecordJoined.
func (i *Identity) NoteJoined(r *atollpb.JoinResponse) error { return i.RecordJoined(r) }

// Deprecated: Use JoinWithRetry.
func (r *Registration) Arrive(ctx context.Context, impatient bool) (*atollpb.JoinResponse, error) {
	return r.JoinWithRetry(ctx, impatient)
}

// Deprecated: Use KeepRegistered.
func (r *Registration) Stay(ctx context.Context) error { return r.KeepRegistered(ctx) }

// Deprecated: Use CallWithOutcomeWithin.
func (c *Client) TryFor(ctx context.Context, each time.Duration, f func(context.Context, atollpb.MetadataClient) error) (maybe bool, err error) {
	return c.CallWithOutcomeWithin(ctx, each, f)
}

// Deprecated: Use CallWithOutcome.
func (c *Client) Try(ctx context.Context, f func(context.Context, atollpb.MetadataClient) error) (maybe bool, err error) {
	return c.CallWithOutcome(ctx, f)
}
