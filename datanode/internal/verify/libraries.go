package verify

import (
	"maps"
	"slices"
)

// ConflictingLibrary is what reports call a library that is left out, because another has its name or one of its functions.
const ConflictingLibrary = "function library that conflicts with another library"

// LibraryDifference says how a function library differs: KeyMissing, KeyExtra or ValuesDiffer.
type LibraryDifference struct {
	Name string
	Kind Kind
}

// DiffLibraries compares the function libraries that a copy should have with those of each of its shards. The maps hold the code by
// the library's name. The result is sorted by name, and has each library at most once.
func DiffLibraries(want map[string]string, shards []map[string]string) (differences []LibraryDifference) {
	kinds := map[string]Kind{}
	for _, got := range shards {
		for name := range want {
			// A caller may tolerate a missing library, so different code on another shard takes precedence.
			if _, exists := got[name]; !exists && kinds[name] == "" {
				kinds[name] = KeyMissing
			}
		}
		for name, code := range got {
			switch wanted, exists := want[name]; {
			case !exists:
				kinds[name] = KeyExtra
			case code != wanted:
				kinds[name] = ValuesDiffer
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		differences = append(differences, LibraryDifference{name, kinds[name]})
	}
	return differences
}
