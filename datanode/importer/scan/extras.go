package scan

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/scripting/library"
)

// Extras holds a source's data other than keys: function libraries and search indexes.
type Extras struct {
	libraries map[string]string // the code to import, by name
	functions map[string]bool   // the names of their functions
	refused   []Left            // libraries that Atoll can't load
	notes     []Left            // everything else that is left out or converted

	librariesUnlisted bool // A server has refused to list its libraries.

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
	if err := e.addLibrariesFrom(ctx, c); err != nil {
		return err
	}
	err := e.indexes.AddFrom(ctx, c, func(kind, name string) { e.addIndexNote(Left{Key: name, Type: kind}) })
	for name, difference := range e.indexes.Differences {
		e.addIndexNote(Left{Key: name, Type: "search index", As: difference})
	}
	return e.recordListingRefused("search indexes", "FT._LIST", err)
}

func (e *Extras) addLibrariesFrom(ctx context.Context, c *importer.Conn) error {
	libraries, err := importer.ListLibraries(ctx, c)
	e.librariesUnlisted = e.librariesUnlisted || errors.Is(err, importer.ErrUnknown)
	if err := e.recordListingRefused("function libraries", "FUNCTION LIST", err); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(libraries)) {
		e.addLibrary(name, libraries[name])
	}
	return nil
}

func (e *Extras) addIndexNote(l Left) {
	if !slices.Contains(e.indexNotes, l) {
		e.indexNotes = append(e.indexNotes, l)
	}
}

// addLibrary adds a library, unless an earlier one has its name or one of its functions' names.
func (e *Extras) addLibrary(name, source string) {
	if e.libraries == nil {
		e.libraries, e.functions = map[string]string{}, map[string]bool{}
	}
	code, functions, err := library.Prepare(source)
	switch earlier, known := e.libraries[name]; {
	case known && earlier == code:
		return
	case known, slices.ContainsFunc(functions, func(f string) bool { return e.functions[f] }):
		e.addNote(Left{Key: name, Type: "function library that conflicts with another primary's"})
		return
	case err != nil:
		e.refused = append(e.refused, Left{Key: name, Type: "function library", Reason: err.Error()})
	case code != source:
		e.addNote(Left{Key: name, Type: "function library that passes flags to register_function", As: "a library with an adapter for that call"})
	}
	e.libraries[name] = code
	for _, f := range functions {
		e.functions[f] = true
	}
}

func (e *Extras) addNote(l Left) {
	if !slices.Contains(e.notes, l) {
		e.notes = append(e.notes, l)
	}
}

// recordListingRefused records that the source refuses to list something. It returns any other error of the command.
func (e *Extras) recordListingRefused(what, command string, err error) error {
	if errors.Is(err, importer.ErrUnknown) {
		refusal, _ := errors.AsType[importer.ReplyError](err)
		e.addNote(Left{Key: string(refusal), Type: fmt.Sprintf("any %s, since the source refuses %s", what, command)})
	} else if err != nil {
		return fmt.Errorf("%s: %w", command, err)
	}
	return nil
}

// CheckLibraries calls left for each function library that Atoll can't load, and returns its first error.
func (e Extras) CheckLibraries(left func(Left) error) error {
	for _, l := range e.refused {
		if err := left(l); err != nil {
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
	for _, name := range slices.Sorted(maps.Keys(e.libraries)) {
		if err := t.Apply(ctx, false, importer.Command{Args: [][]byte{[]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), []byte(e.libraries[name])}}); err != nil {
			return err
		}
	}
	return t.Flush(ctx)
}
