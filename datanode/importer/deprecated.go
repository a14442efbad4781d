package importer

import (
	"context"
	"time"

	"github.com/atolldb/atoll/internal/redis/keytype"
)

// Deprecated: Use SetIdleTimeout.
func (c *Conn) LimitSilence(limit time.Duration) { c.SetIdleTimeout(limit) }

// Deprecated: Use ResumePoint.
func (t *Target) Mark() (mark string, begun bool) { return t.ResumePoint() }

// Deprecated: Use SetResumePoint.
func (t *Target) Reached(ctx context.Context, mark string) error { return t.SetResumePoint(ctx, mark) }

// Deprecated: Use ApplyWithResumePoint.
func (t *Target) ApplyTo(ctx context.Context, mark string, lenient bool, commands ...Command) error {
	return t.ApplyWithResumePoint(ctx, mark, lenient, commands...)
}

// Deprecated: Use Stores.
func (t *Target) StoresModules() bool { return t.Stores(keytype.JSON) }

// Deprecated: Use FormatVersion.
func StoresModules(ctx context.Context, c *Conn) (bool, error) {
	format, err := FormatVersion(ctx, c)
	return format >= keytype.JSON.MinFormatVersion(), err
}

// Deprecated: Use ReadReply.
func (c *Conn) Reply() (any, error) { return c.ReadReply() }

// Deprecated: Use ReadLine.
func (c *Conn) Line() (string, error) { return c.ReadLine() }

// Deprecated: Use ReportSkipped.
func (t *Target) NoteLeftOut(kind, name string) { t.ReportSkipped(kind, name) }

// Deprecated: Use ReportConverted.
func (t *Target) NoteConverted(kind, name string) { t.ReportConverted(kind, name) }

// Deprecated: Use ReportUnselected.
func (t *Target) NoteUnselected(kind, name string) { t.ReportUnselected(kind, name) }
