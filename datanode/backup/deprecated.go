package backup

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
)

// Deprecated: Use LogSpans.
func (r *Repo) Spans(ctx context.Context) ([]replog.Span, error) { return r.LogSpans(ctx) }

// Deprecated: Use NewShipper.
func (r *Repo) Ship(l *replog.Log, applied func() uint64) *Shipper { return r.NewShipper(l, applied) }

// Deprecated: Use Prune.
func (r *Repo) Tidy(ctx context.Context, k Keep) (gone []string, err error) { return r.Prune(ctx, k) }

// Deprecated: Use BehindArchive.
func (s *Shipper) Waiting() bool { return s.BehindArchive() }

// Deprecated: Use CheckMayWrite.
func (r *Repo) Check(ctx context.Context) error { return r.CheckMayWrite(ctx) }

// Deprecated: Use ListMetadataSeries.
func (r *Repo) Metadata(ctx context.Context, fromMS int64) (list []Series, err error) {
	return r.ListMetadataSeries(ctx, fromMS)
}

// Deprecated: Use UploadNewEntries.
func (s *Shipper) Step(ctx context.Context) (gap bool, err error) { return s.UploadNewEntries(ctx) }

// Deprecated: Use CreateBackup.
func (r *Repo) Run(ctx context.Context, dir string, of Store, at At, p *Progress) (*Manifest, Backup, error) {
	return r.CreateBackup(ctx, dir, of, at, p)
}

// Deprecated: Use ReadEntries.
func (r *Repo) Read(ctx context.Context, after uint64, take func(body []byte) error) error {
	return r.ReadEntries(ctx, after, take)
}

// Deprecated: Use NewMetadataSeries.
func (r *Repo) NewSeries(startMS int64) *SeriesWriter { return r.NewMetadataSeries(startMS) }

// IsAbandoned reports whether a backup's last entry was lost in a promotion at or before the given time. It is false if the
// manifest or the archived log can't tell.
//
// Deprecated: Use IsSuperseded, which covers every kind of fork.
func (r *Repo) IsAbandoned(ctx context.Context, b Backup, at time.Time) (bool, error) {
	promotions, err := r.listPromotions(ctx)
	var epoch uint64
	for _, p := range promotions {
		if p.AtMS <= at.UnixMilli() {
			epoch = max(epoch, p.Revision)
		}
	}
	if err != nil || epoch == 0 {
		return false, err
	}
	manifest, err := r.Manifest(ctx, b)
	if err != nil || manifest.Epoch >= epoch {
		return false, ignoreUnreadable(err)
	}
	return r.IsSuperseded(ctx, manifest.At)
}
