package backup

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/replog"
)

// IsSuperseded reports whether the archived log has an entry of a later epoch at or before a backup's last index. The backup then has
// writes that the later primary lacked. It is false if the archived log can't tell.
func (r *Repo) IsSuperseded(ctx context.Context, at At) (bool, error) {
	parts, err := r.listLogParts(ctx)
	if err != nil {
		return false, err
	}
	return r.hasLaterEpochBy(ctx, authoritativeParts(parts), at.Epoch, at.Index)
}

// hasLaterEpochBy reports whether the authoritative parts have passed an epoch at an index. It reads a part only if the names don't tell.
func (r *Repo) hasLaterEpochBy(ctx context.Context, parts []part, epoch, index uint64) (bool, error) {
	for _, p := range parts {
		if p.epoch <= epoch {
			continue
		}
		if p.first > index {
			return false, nil
		}
		if p.before > epoch {
			return true, nil
		}
		later, err := r.isOfLaterEpoch(ctx, min(index, p.last), epoch)
		if err != nil || later {
			return later, err
		}
	}
	return false, nil
}

func (r *Repo) isOfLaterEpoch(ctx context.Context, index, epoch uint64) (later bool, err error) {
	errRead := errors.New("the entry is read")
	err = r.ReadEntries(ctx, index-1, func(body []byte) error {
		later = replog.BodyEpoch(body) > epoch
		return errRead
	})
	if errors.Is(err, errRead) {
		return later, nil
	}
	return false, ignoreUnreadable(err)
}

// withoutSuperseded returns the backups that are not known to be superseded. resolveOwnership must have read their manifests.
func (r *Repo) withoutSuperseded(ctx context.Context, list []Backup) ([]Backup, error) {
	parts, err := r.listLogParts(ctx)
	if err != nil {
		return nil, err
	}
	parts = authoritativeParts(parts)
	var usable []Backup
	for _, b := range list {
		if origin, known := r.origins[b.object]; known {
			superseded, err := r.hasLaterEpochBy(ctx, parts, origin.epoch, b.Index)
			if err != nil {
				return nil, err
			}
			if superseded {
				continue
			}
		}
		usable = append(usable, b)
	}
	return usable, nil
}

// ignoreUnreadable returns nil for a permanent error about one object. A restore that needs the object reports it.
func ignoreUnreadable(err error) error {
	switch {
	case isDamaged(err), errors.Is(err, ErrKey), errors.Is(err, ErrNotFound), errors.Is(err, ErrColdStorage), errors.Is(err, replog.ErrGone):
		return nil
	}
	return err
}
