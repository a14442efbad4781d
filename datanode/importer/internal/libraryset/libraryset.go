// Package libraryset decides which function libraries of a scanned source are imported, and compares them with those of a namespace.
package libraryset

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/scripting/library"
	"github.com/atolldb/atoll/datanode/internal/verify"
)

// Set holds the function libraries of a source's servers. The zero value is empty.
type Set struct {
	Code     map[string]string // The code to import, by the library's name.
	Refused  []Note            // The libraries in Code that Atoll can't load.
	Notes    []Note            // Everything else that is left out or converted.
	Unlisted bool              // A server has refused to list its libraries.

	functions map[string]bool // The functions' names in lower case, since Atoll ignores their case.
}

// Note describes a library that is left out or converted.
type Note struct {
	Name, Kind string
	As         string // What the library becomes. It is empty if the library is left out.
	Reason     string // The error with which Atoll refuses the library.
}

// AddFrom adds the libraries of one server. What has been added before, by a retry or from another primary, is not added again.
func (s *Set) AddFrom(ctx context.Context, c *importer.Conn) error {
	listed, err := importer.ListLibraries(ctx, c)
	if errors.Is(err, importer.ErrUnknown) {
		refusal, _ := errors.AsType[importer.ReplyError](err)
		s.addNote(Note{Name: string(refusal), Kind: "any function libraries, since the source refuses FUNCTION LIST"})
		s.Unlisted = true
		return nil
	}
	if err != nil {
		return fmt.Errorf("FUNCTION LIST: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		s.add(name, listed[name])
	}
	return nil
}

// add adds a library, unless an earlier one has its name or one of its functions' names.
func (s *Set) add(name, source string) {
	if s.Code == nil {
		s.Code = map[string]string{}
		s.functions = map[string]bool{}
	}
	code, functions, err := library.Prepare(source)
	earlier, known := s.Code[name]
	switch {
	case known && earlier == code:
		return
	case known, slices.ContainsFunc(functions, func(f string) bool { return s.functions[strings.ToLower(f)] }):
		s.addNote(Note{Name: name, Kind: verify.ConflictingLibrary})
		return
	case err != nil:
		s.Refused = append(s.Refused, Note{Name: name, Kind: "function library", Reason: err.Error()})
	case code != source:
		s.addNote(Note{Name: name, Kind: "function library that passes flags to register_function", As: "a library with an adapter for that call"})
	}
	s.Code[name] = code
	for _, f := range functions {
		s.functions[strings.ToLower(f)] = true
	}
}

func (s *Set) addNote(n Note) {
	if !slices.Contains(s.Notes, n) {
		s.Notes = append(s.Notes, n)
	}
}

// ReportLeftOut adds the libraries that an import leaves out to a target's report.
func (s *Set) ReportLeftOut(t *importer.Target) {
	for _, n := range s.Notes {
		if n.As == "" {
			t.ReportSkipped(n.Kind, n.Name)
		}
	}
	for _, n := range s.Refused {
		t.ReportSkipped(n.Kind+": "+n.Reason, n.Name)
	}
}
