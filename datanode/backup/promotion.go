package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// After a standby region has been promoted, the former region may go on with the same schedule, and the same cluster id. The archived log
// copes with that as with a failover, because the promoted region has the higher epochs. But backups are ordered by time. Those of the
// former region would count as the newest, and would displace the others in Prune.
//
// So the promoted region stores a marker before anything else, and a node that doesn't know the marker's revision stops writing.
// The backups that the former region has made until then stay, and can be restored by name.
//
// A region that was promoted in isolation, as a drill, leaves a marker too. Nothing at the destination tells the two apart, and the drill's
// epochs supersede the real ones there. So a marker is never removed: the real cluster goes on at another destination.
const promotionsDir = "promotions/" // REVISION-TIME, in hex

// ErrPromoted means that another region has been promoted, and has taken the destination over.
var ErrPromoted = errors.New("another region of this cluster was promoted, and makes the backups now")

// promotedError is ErrPromoted with the time of the promotion.
type promotedError struct{ at time.Time }

func (e promotedError) Error() string {
	return fmt.Sprintf("%v (since %s): if that was a drill, see atoll status", ErrPromoted, e.at.UTC().Format(time.RFC3339))
}

func (promotedError) Unwrap() error { return ErrPromoted }

// PromotedAt returns the time from which the destination has the other region's data.
func (e promotedError) PromotedAt() time.Time { return e.at }

// Promotion identifies the promotion of a standby region. The zero value means none.
type Promotion struct {
	Revision uint64 // All earlier epochs and revisions are lower.
	AtMS     int64  // Unix milliseconds
}

func (p Promotion) name() string { return fmt.Sprintf("%s%x-%x", promotionsDir, p.Revision, p.AtMS) }

func (r *Repo) listPromotions(ctx context.Context) ([]Promotion, error) {
	list, err := listObjects(ctx, r, promotionsDir, func(o Object) (p Promotion, ok bool) {
		plain, _ := cutSuffix(o.Name)
		_, err := fmt.Sscanf(plain, promotionsDir+"%x-%x", &p.Revision, &p.AtMS)
		return p, err == nil && p.name() == plain
	})
	if err != nil {
		return nil, fmt.Errorf("list the markers of promotions: %w", err)
	}
	return list, nil
}

// LastPromotion returns the latest promotion that has left a marker, or the zero value if there is none.
func (r *Repo) LastPromotion(ctx context.Context) (Promotion, error) {
	stored, err := r.listPromotions(ctx)
	if err != nil || len(stored) == 0 {
		return Promotion{}, err
	}
	return slices.MaxFunc(stored, func(a, b Promotion) int { return cmp.Compare(a.AtMS, b.AtMS) }), nil
}

// MarkPromotion stores the marker of the latest promotion that a writer knows, if there is one, and reports whether the marker is new. It
// returns the error of CheckNotTakenOver.
func (r *Repo) MarkPromotion(ctx context.Context, latest Promotion, revision uint64) (isNew bool, err error) {
	stored, err := r.listPromotions(ctx)
	if err != nil {
		return false, err
	}
	if err := checkMarkers(stored, latest, revision); err != nil {
		return false, err
	}
	isNew = latest != Promotion{} && !slices.Contains(stored, latest)
	if !isNew {
		return false, nil
	}
	data := []byte(latest.name())
	_, err = r.writeIfAbsent(ctx, latest.name()+r.Key.suffix(), int64(len(data)), content(data))
	return err == nil, err
}

// CheckNotTakenOver returns ErrPromoted if the destination has the marker of a promotion that supersedes a node's metadata: one above its
// revision, or another one with the revision of its latest promotion. Two such promotions use the same epochs for different entries.
func (r *Repo) CheckNotTakenOver(ctx context.Context, latest Promotion, revision uint64) error {
	stored, err := r.listPromotions(ctx)
	if err != nil {
		return err
	}
	return checkMarkers(stored, latest, revision)
}

func checkMarkers(stored []Promotion, latest Promotion, revision uint64) error {
	for _, p := range stored {
		if p.Revision > revision || p.Revision == latest.Revision && p != latest {
			return promotedError{time.UnixMilli(p.AtMS)}
		}
	}
	return nil
}
