package libraryset

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/verify"
)

// Compare returns how a target's libraries differ from those that an import of s gives it. An import copies the libraries last, so
// beside an unfinished import Compare only logs a warning. ownImport means that the caller is that import, and has copied them.
func (s *Set) Compare(ctx context.Context, t *importer.Target, ownImport bool, log *slog.Logger) (differences []importer.Difference, err error) {
	var byShard []map[string]string
	importing := false
	err = importer.ForEachShard(ctx, t.DialReader, func(_ importer.Shard, conn *importer.Conn) error {
		reply, err := conn.Do(ctx, "INFO", "all")
		if err != nil {
			return fmt.Errorf("INFO: %w", err)
		}
		info, _ := reply.([]byte)
		importing = importing || strings.Contains(string(info), "\nnamespace_importing:1")
		libraries, err := importer.ListLibraries(ctx, conn)
		byShard = append(byShard, libraries)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the namespace's functions: %w", err)
	}
	for _, d := range slices.DeleteFunc(verify.DiffLibraries(s.Code, byShard), s.explains) {
		differences = append(differences, importer.Difference{Key: d.Name, Library: true, What: describe(d.Kind)})
	}
	if importing && !ownImport && len(differences) > 0 {
		log.Warn("function libraries are not compared, since the unfinished import copies them when it finishes")
		return nil, nil
	}
	return differences, nil
}

// explains reports whether a correct import of s may have the difference.
func (s *Set) explains(d verify.LibraryDifference) bool {
	switch d.Kind {
	case verify.KeyMissing:
		return slices.ContainsFunc(s.Refused, func(n Note) bool { return n.Name == d.Name })
	case verify.KeyExtra:
		return s.Unlisted
	}
	return false
}

// describe says how a library differs, with %s for the namespace's name.
func describe(kind verify.Kind) string {
	switch kind {
	case verify.KeyMissing:
		return "it is missing in %s"
	case verify.KeyExtra:
		return "%s has it, and the source doesn't"
	}
	return "it has a different value in %s"
}
