package scan

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/internal/library"
)

// Extras holds a source's data other than keys: function libraries and search indexes.
type Extras struct {
	libraries map[string]string // the code to import, by name
	refused   []Left            // libraries that Atoll can't load
	notes     []Left            // everything else that is left out or converted
}

// ReadExtras asks for the function libraries and search indexes that a connection sees.
func ReadExtras(ctx context.Context, c *importer.Conn) (e Extras, err error) {
	libraries, err := importer.ListLibraries(ctx, c)
	if err := e.recordListingRefused("function libraries", "FUNCTION LIST", err); err != nil {
		return e, err
	}
	e.libraries = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(libraries)) {
		code, err := library.Prepare(libraries[name])
		if err != nil {
			e.refused = append(e.refused, Left{Key: name, Type: "function library", Reason: err.Error()})
		} else if code != libraries[name] {
			e.notes = append(e.notes, Left{Key: name, Type: "function library that passes flags to register_function", As: "a library with an adapter for that call"})
		}
		e.libraries[name] = code
	}
	indexes, err := importer.ListIndexes(ctx, c)
	for _, name := range indexes {
		e.notes = append(e.notes, Left{Key: name, Type: "search index"})
	}
	return e, e.recordListingRefused("search indexes", "FT._LIST", err)
}

// merge adds the extras of another primary of the same cluster. If a library has different code there, e keeps its own.
func (e *Extras) merge(other Extras) {
	for _, name := range slices.Sorted(maps.Keys(other.libraries)) {
		if code, known := e.libraries[name]; !known {
			e.libraries[name] = other.libraries[name]
		} else if code != other.libraries[name] {
			other.notes = append(other.notes, Left{Key: name, Type: "another primary's version of a function library"})
		}
	}
	e.refused, e.notes = appendMissing(e.refused, other.refused), appendMissing(e.notes, other.notes)
}

func appendMissing(list, more []Left) []Left {
	for _, l := range more {
		if !slices.Contains(list, l) {
			list = append(list, l)
		}
	}
	return list
}

// recordListingRefused records that the source refuses to list something. It returns any other error of the command.
func (e *Extras) recordListingRefused(what, command string, err error) error {
	if errors.Is(err, importer.ErrUnknown) {
		refusal, _ := errors.AsType[importer.ReplyError](err)
		e.notes = append(e.notes, Left{Key: string(refusal), Type: fmt.Sprintf("any %s, since the source refuses %s", what, command)})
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
func (e Extras) Notes() []Left { return e.notes }

// LoadInto loads the function libraries into a target, and adds to its report what can't be imported unchanged.
func (e Extras) LoadInto(ctx context.Context, t *importer.Target) error {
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
