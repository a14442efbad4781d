package exporter

import (
	"context"
	"slices"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/search/exchange"
)

// exportsIndexes reports whether the target's indexes are the namespace's. Only database 0 can have any.
func (t *target) exportsIndexes() bool { return !t.NoIndexes && t.server.routes[0] == 0 }

func (t *target) readIndexes(ctx context.Context, conn *importer.Conn) error {
	const elsewhere = nounIndex + " outside database 0"
	d := &t.definitions
	indexes, err := listIndexes(ctx, conn)
	if err != nil {
		return err
	}
	for _, index := range indexes {
		switch {
		case !t.server.search:
			d.leaveOutIndex(nounIndex+", which the target can't load", index.Name)
		case !t.exportsIndexes():
			d.leaveOutIndex(elsewhere, index.Name)
		case index.Err != nil:
			d.leaveOutIndex(nounIndex+": "+index.Err.Error(), index.Name)
		default:
			for _, kind := range index.Lost {
				d.note(importer.LeftOut, kind, index.Name)
			}
			t.adaptIndex(index)
			d.indexes = append(d.indexes, index)
		}
	}
	databases, err := countDatabases(ctx, conn, databasesMax)
	for db := 1; db < databases && err == nil; db++ {
		var names []string
		if err = selectSourceDB(ctx, conn, db); err == nil {
			names, err = importer.ListIndexes(ctx, conn)
		}
		for _, name := range names {
			d.note(importer.LeftOut, elsewhere, name)
			d.indexesHidden = true
		}
	}
	return err
}

func listIndexes(ctx context.Context, conn *importer.Conn) ([]*exchange.Index, error) {
	var indexes importer.Indexes
	err := indexes.AddFrom(ctx, conn, func(_, _ string) {})
	return indexes.Definitions(), err
}

// adaptIndex removes the options that the target lacks.
func (t *target) adaptIndex(index *exchange.Index) {
	index.SkipInitialScan = false // The keys arrive before the index.
	if t.server.atoll {
		return
	}
	if !t.server.kvrocks && (index.Dialect > 1 || index.NoDefaultLimit) {
		t.definitions.note(importer.LeftOut, "default dialect and limit of a search index", index.Name)
	}
	index.Dialect = 0
	index.NoDefaultLimit = false
	if !t.server.kvrocks {
		return
	}
	for _, difference := range index.AdaptToKvrocks() {
		t.definitions.note(importer.Converted, nounIndex+" as "+difference, index.Name)
	}
}

// indexChanges deletes no index while any is left out, because that may be the replacement.
func (t *target) indexChanges(present definitions, mode changeMode) (list changes) {
	d := &t.definitions
	prune := mode == overwrite && t.replaces() && !d.indexesHidden
	if prune && present.indexesHidden {
		d.markUnchecked("the target's search indexes, which it refuses to list: none of them is deleted")
	}
	for _, old := range present.indexes {
		drop := change{noun: nounIndex, name: old.Name, commands: [][]string{{"FT.DROPINDEX", old.Name}}}
		if old.Name == t.trialName() {
			list = append(list, drop)
		} else if prune && d.index(old.Name) == nil {
			drop.effect = effectDeletes
			list = append(list, drop)
		}
	}
	for _, index := range slices.Clone(d.indexes) {
		old := present.index(index.Name)
		switch {
		case present.indexesHidden:
			d.leaveOutIndex(deniedKind(nounIndex, "FT._LIST"), index.Name)
			continue
		case old != nil && mode == addOnly:
			continue
		case old == nil || !old.Equivalent(index):
			list = append(list, t.createIndex(index, old != nil))
		}
		for _, alias := range index.Aliases {
			list = append(list, change{noun: nounAlias, name: alias, commands: [][]string{{"FT.ALIASUPDATE", alias, index.Name}}})
		}
	}
	return list
}

func (t *target) createIndex(index *exchange.Index, exists bool) change {
	create := func(x *exchange.Index) []string {
		if t.server.kvrocks {
			return append([]string{"FT.CREATE"}, x.KvrocksArgs()...)
		}
		return append([]string{"FT.CREATE"}, x.Args()...)
	}
	trial := *index.Index
	trial.Name = t.trialName()
	trial.Prefixes = []string{t.trialName()} // It indexes no key.
	c := change{
		noun: nounIndex, name: index.Name, commands: [][]string{create(index)},
		trial: create(&exchange.Index{Index: &trial}), undo: []string{"FT.DROPINDEX", trial.Name},
	}
	if exists {
		c.effect = effectReplaces
		c.commands = slices.Insert(c.commands, 0, []string{"FT.DROPINDEX", index.Name})
	}
	return c
}
