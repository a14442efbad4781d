package exporter

import (
	"maps"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/scripting/library"
)

// sharedLibraries coordinates the exports of a Set. Each namespace has its own libraries, but the target has only one set of them.
type sharedLibraries struct {
	writing sync.Mutex // Held while an export changes the target's definitions.

	mu        sync.Mutex
	wanted    map[*target]map[string]string // The code of each export's libraries, by name.
	functions map[string][]string           // The names that a library registers, by its code.
}

func newSharedLibraries() *sharedLibraries {
	return &sharedLibraries{wanted: map[*target]map[string]string{}, functions: map[string][]string{}}
}

func (s *sharedLibraries) announce(t *target, libraries map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wanted[t] = maps.Clone(libraries)
}

// ofOthers returns the libraries of all exports but one.
func (s *sharedLibraries) ofOthers(t *target) (all []map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for other, libraries := range s.wanted {
		if other != t {
			all = append(all, libraries)
		}
	}
	return all
}

// functionsOf returns none for a library that Atoll can't load.
func (s *sharedLibraries) functionsOf(code string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	names, known := s.functions[code]
	if !known {
		_, names, _ = library.Prepare(code)
		s.functions[code] = names
	}
	return names
}

// sharesLibraries reports whether the target's libraries also serve others than this namespace.
func (t *target) sharesLibraries() bool { return t.server.kvrocks || t.Databases != nil }

// adaptLibraries gives the namespace's libraries the form that the target takes.
func (t *target) adaptLibraries() {
	d := &t.definitions
	for _, name := range slices.Sorted(maps.Keys(d.libraries)) {
		if !t.server.functions {
			d.leaveOutLibrary(nounLibrary+", which the target can't load", name)
		} else if t.server.kvrocks {
			d.libraries[name] = library.Original(d.libraries[name])
		}
	}
	t.shared.announce(t, d.libraries)
}

// libraryChanges returns the deletions first, since a function may have moved from a deleted library to a new one. It deletes none
// while any library is left out, because that may be the replacement.
func (t *target) libraryChanges(present definitions, mode changeMode) (list changes) {
	d := &t.definitions
	prune := mode == overwrite && t.replaces() && !d.librariesHidden && !t.sharesLibraries()
	if prune && present.librariesHidden {
		d.markUnchecked("the target's function libraries, which it refuses to list: none of them is deleted")
	}
	staying := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(present.libraries)) {
		switch _, wanted := d.libraries[name]; {
		case wanted:
		case name == t.trialName():
			list = append(list, change{noun: nounLibrary, name: name, commands: [][]string{{"FUNCTION", "DELETE", name}}})
		case prune:
			list = append(list, change{noun: nounLibrary, name: name, effect: effectDeletes, commands: [][]string{{"FUNCTION", "DELETE", name}}})
		default:
			staying[name] = present.libraries[name]
		}
	}
	for _, name := range slices.Sorted(maps.Keys(d.libraries)) {
		code := d.libraries[name]
		old, exists := present.libraries[name]
		switch {
		case old == code:
		case present.librariesHidden:
			d.leaveOutLibrary(deniedKind(nounLibrary, "FUNCTION LIST"), name)
		case exists && mode == addOnly:
			d.leaveOutLibrary(nounLibrary+" that is different in the target", name)
		case t.conflicts(name, code, staying):
			d.leaveOutLibrary(nounLibrary+" that conflicts with another namespace's, or with one of the target", name)
		default:
			list = append(list, t.loadLibrary(name, code, exists))
		}
	}
	return list
}

func (t *target) loadLibrary(name, code string, exists bool) change {
	c := change{
		noun: nounLibrary, name: name, commands: [][]string{{"FUNCTION", "LOAD", "REPLACE", code}},
		trial: []string{"FUNCTION", "LOAD", library.Renamed(code, t.trialName(), t.server.serverAlias)},
		undo:  []string{"FUNCTION", "DELETE", t.trialName()},
	}
	if exists && t.sharesLibraries() {
		c.effect = effectReplaces + ", for all users of the server,"
	} else if exists {
		c.effect = effectReplaces
	}
	return c
}

// conflicts reports whether another namespace has other code under a library's name, or another library has one of its functions.
// Kvrocks would let the last of them win.
func (t *target) conflicts(name, code string, staying map[string]string) bool {
	functions := t.shared.functionsOf(code)
	isOurs := func(function string) bool { return slices.Contains(functions, function) }
	for _, others := range append(t.shared.ofOthers(t), staying) {
		for otherName, otherCode := range others {
			if otherName == name && otherCode != code || otherName != name && slices.ContainsFunc(t.shared.functionsOf(otherCode), isOurs) {
				return true
			}
		}
	}
	return false
}
