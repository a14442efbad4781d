package kvrocks

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/scripting/library"
)

// prepareLibraries loads the function libraries before Source.Check compares them. It may be repeated, so it replaces the libraries of
// its last call, and leaves it to importExtras to report what is converted or left out.
func (t *tenant) prepareLibraries(ctx context.Context) error {
	var listed map[string]string
	err := t.withSource(ctx, func() (err error) {
		listed, err = importer.ListLibraries(ctx, t.reader.Conn)
		return err
	})
	if err != nil && !errors.Is(err, importer.ErrUnknown) {
		return err
	}
	for _, name := range t.preparedLibraries {
		// Lenient, because the target may have refused the library.
		if err := t.target.Apply(ctx, true, functionCommand("DELETE", name)); err != nil {
			return err
		}
	}
	t.preparedLibraries = nil
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		code, _, err := library.Prepare(listed[name])
		if err != nil {
			continue
		}
		if err := t.target.Apply(ctx, false, functionCommand("LOAD", "REPLACE", code)); err != nil {
			return err
		}
		t.preparedLibraries = append(t.preparedLibraries, name)
	}
	return t.target.Flush(ctx)
}

func functionCommand(args ...string) importer.Command {
	c := importer.Command{Args: [][]byte{[]byte("FUNCTION")}}
	for _, arg := range args {
		c.Args = append(c.Args, []byte(arg))
	}
	return c
}
