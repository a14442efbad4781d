package exporter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/search/exchange"
)

// The nouns of definitions in reports.
const (
	nounLibrary = "function library"
	nounIndex   = "search index"
	nounAlias   = "alias of a search index"
)

// definitions are the function libraries and search indexes of a server.
type definitions struct {
	libraries map[string]string // The code, by name.
	indexes   []*exchange.Index
	// librariesHidden and indexesHidden mean that the server may have more than it lists, or than the target can get.
	librariesHidden, indexesHidden bool
}

// exportedDefinitions are the definitions that go to the target. The feed doesn't name their changes, so they are copied at the end.
type exportedDefinitions struct {
	definitions
	report    importer.Report // What is left out or converted.
	unchecked []string        // See Result.Unchecked.
}

func (d *exportedDefinitions) note(outcome importer.Outcome, kind, name string) {
	added := importer.Report{}.With(outcome, kind, name)[0] // The report shortens both texts.
	listed := slices.ContainsFunc(d.report, func(n importer.Note) bool { return n.Kind == added.Kind && slices.Contains(n.Names, added.Names[0]) })
	if !listed { // Every primary of a cluster refuses the same definition.
		d.report = d.report.With(outcome, kind, name)
	}
}

// leaveOutLibrary and leaveOutIndex remove a definition from the export.
func (d *exportedDefinitions) leaveOutLibrary(kind, name string) {
	d.note(importer.LeftOut, kind, name)
	d.librariesHidden = true
	delete(d.libraries, name)
}

func (d *exportedDefinitions) leaveOutIndex(kind, name string) {
	d.note(importer.LeftOut, kind, name)
	d.indexesHidden = true
	d.indexes = slices.DeleteFunc(d.indexes, func(index *exchange.Index) bool { return index.Name == name })
}

func (d *exportedDefinitions) markUnchecked(text string) {
	if !slices.Contains(d.unchecked, text) {
		d.unchecked = append(d.unchecked, text)
	}
}

func (d *definitions) index(name string) *exchange.Index {
	for _, index := range d.indexes {
		if index.Name == name {
			return index
		}
	}
	return nil
}

// readDefinitions reads the definitions of the source. Every shard has all libraries, and only a single shard has indexes.
func (t *target) readDefinitions(ctx context.Context) error {
	const unlisted = "any definitions that the token may not list"
	d := &t.definitions
	err := t.retrySource(ctx, func() error {
		*d = exportedDefinitions{}
		shards, err := t.listShards(ctx)
		if err != nil {
			return err
		}
		return importer.VisitShards(ctx, shards[:1], func(_ importer.Shard, conn *importer.Conn) (err error) {
			if d.libraries, err = importer.ListLibraries(ctx, conn); errors.Is(err, importer.ErrUnknown) {
				d.leaveOutLibrary(unlisted, "FUNCTION LIST")
			} else if err != nil {
				return err
			}
			if t.NoIndexes || len(shards) > 1 {
				return nil
			}
			if err := t.readIndexes(ctx, conn); !errors.Is(err, importer.ErrUnknown) {
				return err
			}
			d.leaveOutIndex(unlisted, "FT._LIST")
			return nil
		})
	})
	if err != nil {
		return fmt.Errorf("read the namespace's functions and indexes: %w", err)
	}
	t.adaptLibraries()
	return nil
}

// listDefinitions returns the definitions of a node that concern the export, without those that an export is trying.
func (t *target) listDefinitions(ctx context.Context, n *node) (d definitions, err error) {
	if err := n.selectDB(ctx, 0); err != nil {
		return d, err
	}
	d.libraries, err = importer.ListLibraries(ctx, n.conn)
	d.librariesHidden = errors.Is(err, importer.ErrUnknown)
	if (err == nil || d.librariesHidden) && t.exportsIndexes() && t.Create == nil {
		d.indexes, err = listIndexes(ctx, n.conn)
		d.indexesHidden = errors.Is(err, importer.ErrUnknown)
	}
	if err != nil && !errors.Is(err, importer.ErrUnknown) {
		return d, n.explain("list functions and indexes", err)
	}
	for name := range d.libraries {
		if strings.HasPrefix(name, importer.ExportKey) && name != t.trialName() {
			delete(d.libraries, name)
		}
	}
	d.indexes = slices.DeleteFunc(d.indexes, func(index *exchange.Index) bool {
		return strings.HasPrefix(index.Name, importer.ExportKey) && index.Name != t.trialName()
	})
	return d, nil
}

// trialName is the name under which this export tries a definition. The namespaces of one server may share their libraries.
func (t *target) trialName() string { return importer.ExportKey + t.owner.Source }

// checkDefinitionConflicts fails if the export would replace a definition of the target by a different one.
func (t *target) checkDefinitionConflicts(ctx context.Context) error {
	const conflict = "the target has another %s named %q, so nothing was written: use --replace to overwrite it"
	return t.eachNode(func(n *node) error {
		present, err := t.listDefinitions(ctx, n)
		for name, code := range t.definitions.libraries {
			if old, exists := present.libraries[name]; exists && old != code {
				return fmt.Errorf(conflict, nounLibrary, name)
			}
		}
		for _, index := range t.definitions.indexes {
			if old := present.index(index.Name); old != nil && !old.Equivalent(index) {
				return fmt.Errorf(conflict, nounIndex, index.Name)
			}
		}
		return err
	})
}

// findMissingDefinitions calls visit for each definition that a node lacks. Of an index, it only compares the name.
func (t *target) findMissingDefinitions(ctx context.Context, visit func(noun, name string)) error {
	for _, n := range t.nodes {
		present, err := t.listDefinitions(ctx, n)
		if err != nil {
			return err
		}
		for name, code := range t.definitions.libraries {
			if present.libraries[name] != code {
				visit(nounLibrary, name)
			}
		}
		for _, index := range t.definitions.indexes {
			if present.index(index.Name) == nil {
				visit(nounIndex, index.Name)
			}
		}
	}
	return nil
}
