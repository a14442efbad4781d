package exporter

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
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

// surveyRetryKeys is survey for the keys that an earlier run has left out without Config.LeaveOut.
func (e *Export) surveyRetryKeys(ctx context.Context) error {
	t := e.target
	return t.retry(ctx, func(ctx context.Context) error {
		e.plan.keys = nil
		source, err := t.readSource(ctx)
		if err != nil {
			return err
		}
		return t.visitRetryKeys(ctx, func(db int, keys []string) error {
			return t.withDatabase(ctx, source, db, func(d *sourceDB) error { return e.surveyKeys(ctx, d, keys) })
		})
	})
}

// addRefusedKeys adds to the plan the keys that the target has refused in an earlier run. No survey finds those.
func (e *Export) addRefusedKeys(ctx context.Context) error {
	refused, err := e.target.readLedgers(ctx, func(recorded entry) bool { return strings.Contains(recorded.Omitted, refusedWith) })
	for _, note := range refused {
		note.Kind = "as of the last run, " + note.Kind
		e.plan.keys = append(e.plan.keys, note)
	}
	return err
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

// surplus counts the keys of a target's database that a database of the namespace lacks.
type surplus struct {
	keys, absent int64
	names        []string
}

func (e *Export) countSurplus(ctx context.Context, source sourceStatus, from, to int) (found surplus, err error) {
	t := e.target
	err = t.withDatabase(ctx, source, from, func(d *sourceDB) error {
		return t.scanKeys(ctx, to, func(_ *node, keys []string) error {
			absent, err := d.absent(ctx, keys)
			e.stepKeys.Add(int64(len(keys)))
			found.keys += int64(len(keys))
			found.absent += int64(len(absent))
			found.names = append(found.names, absent[:min(len(absent), namesShown-len(found.names))]...)
			return err
		})
	})
	return found, err
}

// countDeletions adds to the plan how many keys the export deletes in each database.
func (e *Export) countDeletions(ctx context.Context) error {
	t := e.target
	source, err := t.readSource(ctx)
	if err != nil {
		return err
	}
	e.beginStep("counting the target's keys", 0)
	var lines []string
	used := map[int]surplus{}
	for from, to := range t.server.routes.all() {
		found, err := e.countSurplus(ctx, source, from, to)
		if err != nil {
			return err
		}
		if found.keys > 0 {
			used[to] = found
		}
		if found.absent > 0 {
			lines = append(lines, fmt.Sprintf("deletes %d of the %d keys in database %d, such as %.60q", found.absent, found.keys, to, found.names))
		}
	}
	if err := e.refuseSharedServer(ctx, source, used); err != nil {
		return err
	}
	e.result.Overwrites = append(lines, e.result.Overwrites...)
	return nil
}

// refuseSharedServer asks for Config.Databases if the target uses several databases, and has none of the namespace's keys in one of those. Such a
// server was probably imported into several namespaces, so the keys that the export would delete are someone else's.
func (e *Export) refuseSharedServer(ctx context.Context, source sourceStatus, used map[int]surplus) error {
	numbers := slices.Sorted(maps.Keys(used))
	isUnused := func(db int) bool { return !source.hasKeys[db] }
	isForeign := func(db int) bool { return used[db].absent == used[db].keys }
	if e.Databases != nil || e.plan.own || len(numbers) < 2 || !slices.ContainsFunc(numbers, isForeign) {
		return nil
	}
	for _, db := range numbers {
		found := used[db]
		if isUnused(db) { // Nothing is lost if its keys have only moved to database 0.
			var err error
			found, err = e.countSurplus(ctx, source, 0, db)
			if err != nil {
				return err
			}
		}
		if found.absent > 0 {
			return fmt.Errorf("the target has keys in the databases %v, and some of those seem to belong to others, so nothing was written: "+
				"give the --map of the import, or a --map that names each database to replace", numbers)
		}
	}
	return nil
}
