package exporter

import (
	"context"
	"errors"
	"fmt"
)

// survey reads every value of the namespace, and records in the plan what the target wouldn't get unchanged.
func (e *Export) survey(ctx context.Context) error {
	t := e.target
	return t.retry(ctx, func(ctx context.Context) error {
		source, err := t.readSource(ctx)
		e.beginStep("checking", source.keys)
		e.plan.keys = nil
		for db := 0; db < databasesMax && err == nil; db++ {
			err = t.withDatabase(ctx, source, db, func(d *sourceDB) error {
				return d.scan(ctx, func(keys []string) error { return e.surveyKeys(ctx, d, keys) })
			})
		}
		return err
	})
}

// surveyUnaccepted is survey for the keys that an earlier run has left out without Config.LeaveOut.
func (e *Export) surveyUnaccepted(ctx context.Context) error {
	t := e.target
	return t.retry(ctx, func(ctx context.Context) error {
		e.plan.keys = nil
		source, err := t.readSource(ctx)
		if err != nil {
			return err
		}
		return t.visitUnaccepted(ctx, func(db int, keys []string) error {
			return t.withDatabase(ctx, source, db, func(d *sourceDB) error { return e.surveyKeys(ctx, d, keys) })
		})
	})
}

func (e *Export) surveyKeys(ctx context.Context, d *sourceDB, keys []string) error {
	var noted []*write
	err := d.plan(ctx, keys, func(w *write) {
		e.result.Keys = e.stepKeys.Add(1)
		if w.value != nil {
			e.plan.types[w.value.kind] = true
			w.value.body = nil
		}
		if !w.entry.isEmpty() {
			noted = append(noted, w)
		}
	})
	if err == nil && e.Create == nil {
		err = e.target.findBitmaps(ctx, noted)
	}
	for _, w := range noted {
		e.plan.keys = w.entry.addTo(e.plan.keys, w.key)
	}
	return err
}

// surplus counts the keys of a target's database that the namespace lacks.
type surplus struct {
	keys, absent int64
	names        []string
}

// countDeletions adds to the plan how many keys the export deletes in each database.
func (e *Export) countDeletions(ctx context.Context) error {
	t := e.target
	source, err := t.readSource(ctx)
	if err != nil {
		return err
	}
	e.beginStep("counting the target's keys", 0)
	var harms []string
	for from, to := range t.server.routes.all() {
		var found surplus
		err := t.withDatabase(ctx, source, from, func(d *sourceDB) error {
			return t.scanKeys(ctx, to, func(_ *node, keys []string) error {
				absent, err := d.absent(ctx, keys)
				e.stepKeys.Add(int64(len(keys)))
				found.keys += int64(len(keys))
				found.absent += int64(len(absent))
				found.names = append(found.names, absent[:min(len(absent), namesShown-len(found.names))]...)
				return err
			})
		})
		if err == nil && from == 0 && found.absent > 0 && found.absent == found.keys {
			err = t.refuseWrongDatabase(ctx, source)
		}
		if err != nil {
			return err
		}
		if found.absent > 0 {
			harms = append(harms, fmt.Sprintf("deletes %d of the %d keys in database %d, such as %.60q", found.absent, found.keys, to, found.names))
		}
	}
	e.result.Harms = append(harms, e.result.Harms...)
	return nil
}

// errPageSeen ends a scan after its first page.
var errPageSeen = errors.New("one page is enough")

// refuseWrongDatabase is called if the target's database 0 has keys, but none of the namespace's. If another database has those, the
// namespace was imported from there, and database 0 belongs to someone else.
func (t *target) refuseWrongDatabase(ctx context.Context, source sourceStatus) error {
	if t.Databases != nil {
		return nil
	}
	return t.withDatabase(ctx, source, 0, func(d *sourceDB) error {
		for db := 1; db < t.server.databases; db++ {
			if source.hasKeys[db] {
				continue
			}
			matches := false
			err := t.scanKeys(ctx, db, func(_ *node, keys []string) error {
				absent, err := d.absent(ctx, keys)
				if err != nil {
					return err
				}
				matches = len(absent) < len(keys)
				return errPageSeen
			})
			if err != nil && !errors.Is(err, errPageSeen) {
				return err
			}
			if matches {
				return fmt.Errorf("the target has the namespace's keys in database %d, and only other keys in database 0, so nothing was written: "+
					"give --map %[1]d=NAME to return them there, or --map 0=NAME to replace database 0", db)
			}
		}
		return nil
	})
}
