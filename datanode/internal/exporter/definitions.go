package exporter

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/search/exchange"
)

// definitions are the function libraries and search indexes that go to the target. The feed doesn't name their changes, so
// they are copied at the end.
type definitions struct {
	libraries map[string]string // The code, by name.
	indexes   []*exchange.Index
	report    importer.Report // What is left out.
	// unknown is set if the source refuses to list some of them.
	unknown bool
}

func (d *definitions) leaveOut(kind, name string) {
	listed := slices.ContainsFunc(d.report, func(n importer.Note) bool { return n.Kind == kind && slices.Contains(n.Names, name) })
	if !listed { // Every primary of a cluster refuses the same definition.
		d.report = d.report.With(importer.LeftOut, kind, name)
	}
}

// readDefinitions reads the definitions of the source. Every shard has all libraries, and only a single shard has indexes.
func (t *target) readDefinitions(ctx context.Context) error {
	t.definitions = definitions{}
	d := &t.definitions
	tolerateRefusal := func(command string, err error) error {
		if errors.Is(err, importer.ErrUnknown) {
			d.unknown = true
			d.leaveOut("any definitions that the token may not list", command)
			return nil
		}
		return err
	}
	shards, err := t.listShards(ctx)
	if err != nil {
		return err
	}
	err = importer.VisitShards(ctx, shards[:1], func(_ importer.Shard, conn *importer.Conn) (err error) {
		d.libraries, err = importer.ListLibraries(ctx, conn)
		if err := tolerateRefusal("FUNCTION LIST", err); err != nil || t.NoIndexes || len(shards) > 1 {
			return err
		}
		return tolerateRefusal("FT._LIST", t.readIndexes(ctx, conn))
	})
	if err != nil {
		return fmt.Errorf("read the namespace's functions and indexes: %w", err)
	}
	if !t.server.functions {
		for _, name := range slices.Sorted(maps.Keys(d.libraries)) {
			d.leaveOut("function library, which the target can't load", name)
		}
		d.libraries = nil
	}
	return nil
}

func (t *target) readIndexes(ctx context.Context, conn *importer.Conn) error {
	d := &t.definitions
	indexes, err := listIndexes(ctx, conn)
	if err != nil {
		return err
	}
	for _, index := range indexes {
		switch {
		case !t.server.search:
			d.leaveOut("search index, which the target can't load", index.Name)
		case index.Err != nil:
			d.leaveOut("search index: "+index.Err.Error(), index.Name)
		default:
			for _, kind := range index.Lost {
				d.leaveOut(kind, index.Name)
			}
			t.adaptIndex(index)
			d.indexes = append(d.indexes, index)
		}
	}
	databases, err := countDatabases(ctx, conn)
	for db := 1; db < databases && err == nil; db++ {
		var names []string
		if err = selectSourceDB(ctx, conn, db); err == nil {
			names, err = importer.ListIndexes(ctx, conn)
		}
		for _, name := range names {
			d.leaveOut("search index outside database 0", name)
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
		t.definitions.leaveOut("default dialect and limit of a search index", index.Name)
	}
	index.Dialect = 0
	index.NoDefaultLimit = false
	if t.server.kvrocks { // It has no text fields, and sorts by any field.
		index.StopWords = nil
		for i := range index.Fields {
			index.Fields[i].Sortable = false
		}
	}
}

// listDefinitions returns the node's definitions, as far as it lists them.
func (n *node) listDefinitions(ctx context.Context) (d definitions, err error) {
	if err := n.selectDB(ctx, 0); err != nil {
		return d, err
	}
	d.libraries, err = importer.ListLibraries(ctx, n.conn)
	if err == nil || errors.Is(err, importer.ErrUnknown) {
		d.indexes, err = listIndexes(ctx, n.conn)
	}
	if errors.Is(err, importer.ErrUnknown) {
		return d, nil
	}
	return d, n.explain("list functions and indexes", err)
}

func (d *definitions) index(name string) *exchange.Index {
	for _, index := range d.indexes {
		if index.Name == name {
			return index
		}
	}
	return nil
}

// checkDefinitionConflicts fails if the export would replace a definition of the target by a different one.
func (t *target) checkDefinitionConflicts(ctx context.Context) error {
	const conflict = "the target has another %s named %q, so nothing was written: use --replace to overwrite it"
	return t.eachNode(func(n *node) error {
		present, err := n.listDefinitions(ctx)
		for name, code := range t.definitions.libraries {
			if old, exists := present.libraries[name]; exists && old != code {
				return fmt.Errorf(conflict, "function library", name)
			}
		}
		for _, index := range t.definitions.indexes {
			if old := present.index(index.Name); old != nil && !old.Equivalent(index) {
				return fmt.Errorf(conflict, "search index", index.Name)
			}
		}
		return err
	})
}

// findMissingDefinitions calls visit for each definition that a node lacks. Of an index, it only compares the name.
func (t *target) findMissingDefinitions(ctx context.Context, visit func(noun, name string)) error {
	for _, n := range t.nodes {
		present, err := n.listDefinitions(ctx)
		if err != nil {
			return err
		}
		for name, code := range t.definitions.libraries {
			if present.libraries[name] != code {
				visit("function library", name)
			}
		}
		for _, index := range t.definitions.indexes {
			if present.index(index.Name) == nil {
				visit("search index", index.Name)
			}
		}
	}
	return nil
}

// definitionChange is a series of commands about one definition, which ends at the first refusal.
type definitionChange struct {
	noun, name string
	commands   [][]string
}

// copyDefinitions visits one node after the other, since a cluster may pass an index on to its other primaries.
func (t *target) copyDefinitions(ctx context.Context) error {
	for _, n := range t.nodes {
		present, err := n.listDefinitions(ctx)
		if err != nil {
			return err
		}
		for _, change := range append(t.libraryChanges(present), t.indexChanges(present)...) {
			for _, args := range change.commands {
				replies, err := n.exchange(ctx, []command{{0, args}})
				if err != nil {
					return err
				}
				if _, refusal := firstRefusal(replies); refusal != "" {
					t.definitions.leaveOut(fmt.Sprintf("%s: %s refused with %s", change.noun, args[0], refusal), change.name)
					break
				}
			}
		}
	}
	return nil
}

func (t *target) libraryChanges(present definitions) (changes []definitionChange) {
	add := func(name string, args ...string) {
		changes = append(changes, definitionChange{"function library", name, [][]string{args}})
	}
	wanted := t.definitions.libraries
	prune := t.owner.Replace && !t.definitions.unknown && !t.server.kvrocks // The namespaces of a Kvrocks share their libraries.
	for name := range present.libraries {
		if _, stays := wanted[name]; !stays && prune {
			add(name, "FUNCTION", "DELETE", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if present.libraries[name] != wanted[name] {
			add(name, "FUNCTION", "LOAD", "REPLACE", wanted[name])
		}
	}
	return changes
}

func (t *target) indexChanges(present definitions) (changes []definitionChange) {
	prune := t.owner.Replace && !t.definitions.unknown && !t.NoIndexes
	for _, old := range present.indexes {
		if prune && t.definitions.index(old.Name) == nil {
			changes = append(changes, definitionChange{"search index", old.Name, [][]string{{"FT.DROPINDEX", old.Name}}})
		}
	}
	for _, index := range t.definitions.indexes {
		var commands [][]string
		create := append([]string{"FT.CREATE"}, index.Args()...)
		if old := present.index(index.Name); old == nil {
			commands = append(commands, create)
		} else if !old.Equivalent(index) {
			commands = append(commands, []string{"FT.DROPINDEX", index.Name}, create)
		}
		for _, alias := range index.Aliases {
			commands = append(commands, []string{"FT.ALIASUPDATE", alias, index.Name})
		}
		changes = append(changes, definitionChange{"search index", index.Name, commands})
	}
	return changes
}
