package adminapi

import (
	"context"
	"io"

	"github.com/atolldb/atoll/rpc/audit"
)

// Deprecated: Use BeginCARotation.
func (c *Client) BeginAuthority(ctx context.Context, opts ...Option) (ChangedAuthority, error) {
	return c.BeginCARotation(ctx, opts...)
}

// Deprecated: Use FinishCARotation.
func (c *Client) FinishAuthority(ctx context.Context, in FinishAuthority, opts ...Option) (ChangedAuthority, error) {
	return c.FinishCARotation(ctx, in, opts...)
}

// Deprecated: Use WatchAudit.
func (c *Client) Events(ctx context.Context, after uint64, f func(audit.Record) error) error {
	return c.WatchAudit(ctx, after, f)
}

// Deprecated: Use WatchAuditWithTokenLabels.
func (c *Client) LabelledEvents(ctx context.Context, after uint64, f func(LabelledRecord) error) error {
	return c.WatchAuditWithTokenLabels(ctx, after, f)
}

// Deprecated: Use WatchChanges.
func (c *Client) Watch(ctx context.Context, after uint64, f func(StateChange) error) error {
	return c.WatchChanges(ctx, after, f)
}

// Deprecated: Use UsageHistory.
func (c *Client) History(ctx context.Context, name string) (History, error) {
	return c.UsageHistory(ctx, name)
}

// Deprecated: Use LostWritesWithValues.
func (c *Client) LostValues(ctx context.Context, id, namespace, after string, limit int) (LostWrites, error) {
	return c.LostWritesWithValues(ctx, id, namespace, after, limit)
}

// Deprecated: Use RestoreLostWrites.
func (c *Client) RestoreLost(ctx context.Context, id string, in RestoreLost) (LostWrites, error) {
	return c.RestoreLostWrites(ctx, id, in)
}

// Deprecated: Use RemoveLostWrites.
func (c *Client) RemoveLost(ctx context.Context, id string) (LostWrites, error) {
	return c.RemoveLostWrites(ctx, id)
}

// Deprecated: Use BackupMetadata.
func (c *Client) Backup(ctx context.Context, w io.Writer) (revision uint64, err error) {
	return c.BackupMetadata(ctx, w)
}

// Deprecated: Use UndoFlush.
func (c *Client) Unflush(ctx context.Context, name string, in Unflush) (FlushedData, error) {
	return c.UndoFlush(ctx, name, in)
}

// Deprecated: Use UndoableFlushes.
func (c *Client) Flushes(ctx context.Context, name string) (FlushedData, error) {
	return c.UndoableFlushes(ctx, name)
}

// Deprecated: Use AuditWithTokenLabels.
func (c *Client) LabelledAudit(ctx context.Context, f AuditFilter) ([]LabelledRecord, error) {
	return c.AuditWithTokenLabels(ctx, f)
}

// Deprecated: Use CertificateAuthority.
func (c *Client) Authority(ctx context.Context) (Authority, error) {
	return c.CertificateAuthority(ctx)
}

// Deprecated: Use CountKeysPage.
func (c *Client) CountKeys(ctx context.Context, name string, q KeyQuery) (KeyCount, error) {
	return c.CountKeysPage(ctx, name, q)
}

// Deprecated: Use DeleteKeysPage.
func (c *Client) DeleteKeys(ctx context.Context, name string, in DeleteKeys) (KeyCount, error) {
	return c.DeleteKeysPage(ctx, name, in)
}

// Deprecated: Use MoveStatus.
func (c *Client) Move(ctx context.Context, name string) (Move, error) { return c.MoveStatus(ctx, name) }
