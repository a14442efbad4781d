package importer

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/scripting/library"
	"github.com/atolldb/atoll/datanode/internal/verify"
)

// libraryVersions holds, by a library's name, the different code that the source's primaries have for it.
//
// A namespace can have only one library with a name, and only one with a function. Of those that conflict, a scan keeps the first
// primary's, and with replication it depends on timing. So the comparison accepts any of them.
type libraryVersions map[string][]string

// compareLibraries expects the libraries of all primaries, apart from those that are left out because of a conflict.
func (c *comparison) compareLibraries() error {
	versions, err := c.readSourceLibraries()
	if errors.Is(err, ErrUnknown) {
		c.sum.LibrariesSkipped = true
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the source's functions: %w", err)
	}
	var got []map[string]string
	for _, target := range c.targets {
		libraries, err := ListLibraries(c.ctx, target.conn)
		if err != nil {
			return fmt.Errorf("read the namespace's functions: %w", err)
		}
		got = append(got, libraries)
	}
	want := map[string]string{}
	conflicting := map[string]bool{}
	for name, codes := range versions {
		want[name] = codes[0]
		for _, shard := range got {
			if slices.Contains(codes, shard[name]) {
				want[name] = shard[name]
			}
		}
		if len(codes) > 1 {
			conflicting[name] = true
		}
	}
	for _, d := range verify.DiffLibraries(want, got) {
		if d.Kind == verify.KeyMissing && versions.displaced(d.Name, got) {
			conflicting[d.Name] = true
			continue
		}
		delete(conflicting, d.Name) // It is listed as a difference instead.
		c.reportDifference(d.Name, describe(verify.Difference{Kind: d.Kind}), true)
	}
	if c.Finish { // The import has its own report.
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(conflicting)) {
		c.Routes.Targets[c.at.Namespace].ReportSkipped(verify.ConflictingLibrary, name)
	}
	return nil
}

func (c *comparison) readSourceLibraries() (libraryVersions, error) {
	versions := libraryVersions{}
	for _, source := range c.sources {
		libraries, err := ListLibraries(c.ctx, source.conn)
		if err != nil {
			return nil, err
		}
		versions.add(libraries)
	}
	return versions, nil
}

// add adds the libraries of one primary.
func (v libraryVersions) add(libraries map[string]string) {
	for name, code := range libraries {
		if !slices.Contains(v[name], code) {
			v[name] = append(v[name], code)
		}
	}
}

// displaced reports whether each shard that lacks a library has another of the source's libraries with one of its functions.
func (v libraryVersions) displaced(name string, shards []map[string]string) bool {
	own := v.functions(name)
	sharesFunction := func(other string) bool {
		return slices.ContainsFunc(v.functions(other), func(f string) bool { return slices.Contains(own, f) })
	}
	for _, shard := range shards {
		if _, exists := shard[name]; !exists && !slices.ContainsFunc(slices.Collect(maps.Keys(shard)), sharesFunction) {
			return false
		}
	}
	return true
}

// functions returns the functions of all versions of a library. The names are in lower case, since Atoll ignores their case.
func (v libraryVersions) functions(name string) (names []string) {
	for _, code := range v[name] {
		_, functions, _ := library.Prepare(code) // A library that Atoll can't load has no functions.
		for _, f := range functions {
			names = append(names, strings.ToLower(f))
		}
	}
	return names
}
