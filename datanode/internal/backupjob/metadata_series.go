package backupjob

import (
	"cmp"
	"context"
	"iter"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/tenant"
)

// viewChange is one step of a series of archived views, and the view after it.
type viewChange struct {
	step tenant.Step
	view *tenant.View
}

// viewsOf reads a series from its start. An error ends the sequence.
func viewsOf(ctx context.Context, repo *backup.Repo, series backup.Series) iter.Seq2[viewChange, error] {
	return func(yield func(viewChange, error) bool) {
		var view *tenant.View
		for _, object := range series.Objects {
			data, err := repo.ReadMetadata(ctx, object)
			if err != nil {
				yield(viewChange{}, err)
				return
			}
			steps, err := tenant.DecodeSteps(data)
			for _, step := range steps {
				view, err = view.Apply(step)
				if err != nil {
					break
				}
				if !yield(viewChange{step, view}, nil) {
					return
				}
			}
			if err != nil {
				yield(viewChange{}, &backup.Damaged{Object: object, What: "can't be read: " + err.Error()})
				return
			}
		}
	}
}

// lastViewOf returns the last readable view of a series, or nil.
func lastViewOf(ctx context.Context, repo *backup.Repo, series backup.Series) (*tenant.View, error) {
	var last *tenant.View
	for change, err := range viewsOf(ctx, repo, series) {
		if err != nil {
			return last, ignoreUnreadable(err)
		}
		last = change.view
	}
	return last, nil
}

// lastLogEnd returns where the log of a series' node ended at its last upload.
func lastLogEnd(series backup.Series) (last backup.LogEnd) {
	for _, end := range series.LogEnds {
		if cmp.Or(cmp.Compare(end.Epoch, last.Epoch), cmp.Compare(end.Index, last.Index), cmp.Compare(end.AtMS, last.AtMS)) > 0 {
			last = end
		}
	}
	return last
}

func compareLastEpochs(a, b backup.Series) int {
	return cmp.Compare(lastLogEnd(a).Epoch, lastLogEnd(b).Epoch)
}

func compareEnds(a, b backup.Series) int { return cmp.Compare(a.UntilMS, b.UntilMS) }
