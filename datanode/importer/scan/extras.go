package scan

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/internal/libraryset"
)

// Extras holds a source's data other than keys: function libraries and search indexes.
type Extras struct {
	libraries libraryset.Set
	notes     []Left // What is left out or converted, apart from the libraries that Atoll can't load and indexNotes.

	indexes    importer.Indexes
	indexNotes []Left // The indexes, and parts of them, that are left out or converted.
}

// ReadExtras asks for the function libraries and search indexes that a connection sees.
func ReadExtras(ctx context.Context, c *importer.Conn) (e Extras, err error) {
	err = e.addFrom(ctx, c)
	return e, err
}

// addFrom adds the extras of one server. What has been added before, by a retry or from another primary, is not added again.
func (e *Extras) addFrom(ctx context.Context, c *importer.Conn) error {
	if err := e.libraries.AddFrom(ctx, c); err != nil {
		return err
	}
	for _, n := range e.libraries.Notes {
		e.addNote(leftLibrary(n))
	}
	err := e.indexes.AddFrom(ctx, c, func(kind, name string) { e.addIndexNote(Left{Key: name, Type: kind}) })
	for name, difference := range e.indexes.Differences {
		e.addIndexNote(Left{Key: name, Type: "search index", As: difference})
	}
	if errors.Is(err, importer.ErrUnknown) {
		refusal, _ := errors.AsType[importer.ReplyError](err)
		e.addNote(Left{Key: string(refusal), Type: "any search indexes, since the source refuses FT._LIST"})
	} else if err != nil {
		return fmt.Errorf("FT._LIST: %w", err)
	}
	return nil
}

func leftLibrary(n libraryset.Note) Left {
	return Left{Key: n.Name, Type: n.Kind, As: n.As, Reason: n.Reason}
}

func (e *Extras) addIndexNote(l Left) {
	if !slices.Contains(e.indexNotes, l) {
		e.indexNotes = append(e.indexNotes, l)
	}
}

func (e *Extras) addNote(l Left) {
	if !slices.Contains(e.notes, l) {
		e.notes = append(e.notes, l)
	}
}

// CheckLibraries calls left for each function library that Atoll can't load, and returns its first error.
func (e Extras) CheckLibraries(left func(Left) error) error {
	for _, n := range e.libraries.Refused {
		if err := left(leftLibrary(n)); err != nil {
			return err
		}
	}
	return nil
}

// Notes returns what is left out or converted without stopping an import.
func (e Extras) Notes() []Left { return slices.Concat(e.notes, e.indexNotes) }

// Indexes returns the definitions of the search indexes.
func (e Extras) Indexes() *importer.Indexes { return &e.indexes }

// LoadInto loads the function libraries and search indexes into a target, and adds to its report what can't be imported unchanged.
// It drops the target's other indexes.
func (e Extras) LoadInto(ctx context.Context, t *importer.Target) error {
	if err := e.loadIndexes(ctx, t, 0); err != nil {
		return err
	}
	return e.loadLibraries(ctx, t)
}

func (e Extras) loadIndexes(ctx context.Context, t *importer.Target, db int) error {
	if err := t.SetIndexes(ctx, db, &e.indexes); err != nil {
		return err
	}
	var refused []string
	for _, n := range importer.ReportOf([]*importer.Target{t}) {
		if strings.HasPrefix(n.Kind, "search index: ") {
			refused = append(refused, n.Names...)
		}
	}
	for _, l := range e.indexNotes {
		if !slices.Contains(refused, l.Key) { // The parts of an index that the node has refused don't count again.
			l.report(t)
		}
	}
	return nil
}

func (e Extras) loadLibraries(ctx context.Context, t *importer.Target) error {
	for _, l := range e.notes {
		l.report(t)
	}
	for _, name := range slices.Sorted(maps.Keys(e.libraries.Code)) {
		if err := t.Apply(ctx, false, importer.Command{Args: [][]byte{[]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), []byte(e.libraries.Code[name])}}); err != nil {
			return err
		}
	}
	return t.Flush(ctx)
}
