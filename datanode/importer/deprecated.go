package importer

import (
	"context"
	"time"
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

// Deprecated: Use SupportsModuleTypes.
func (t *Target) StoresModules() bool { return t.SupportsModuleTypes() }
