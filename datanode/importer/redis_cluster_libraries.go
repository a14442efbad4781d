package importer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/verify"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// reportDivergedLibraries reports the function libraries for which the primaries have different code. The namespace only has the
// code that arrived last. It runs at the end, since the primaries also differ while a change is reaching them.
func (l *Live) reportDivergedLibraries(ctx context.Context, targets []*Target) error {
	versions := libraryVersions{}
	for _, s := range l.sourceShards {
		libraries, err := listLibrariesAt(ctx, &s.Source)
		if errors.Is(err, ErrUnknown) || Refused(err) {
			l.Log.Warn("can't check that the primaries have the same function libraries", "primary", s.Source.Host, "err", err)
			continue
		}
		if err != nil {
			return fmt.Errorf("read the functions at %s: %w", s.Source.Host, err)
		}
		versions.add(libraries)
	}
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		if len(versions[name]) > 1 && !mayHaveReported(targets, verify.ConflictingLibrary, name) {
			targets[0].ReportSkipped(verify.ConflictingLibrary, name)
		}
	}
	return nil
}

func listLibrariesAt(ctx context.Context, primary *Address) (map[string]string, error) {
	conn, err := primary.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	return ListLibraries(ctx, conn)
}

// mayHaveReported reports whether an earlier attempt to end the import may have counted an item. A report only names the first items.
func mayHaveReported(targets []*Target, kind, name string) bool {
	for _, n := range ReportOf(targets) {
		if n.Kind == kind && (n.Count > int64(len(n.Names)) || slices.Contains(n.Names, shorten(name))) {
			return true
		}
	}
	return false
}

// spreadLibraries gives each shard the function libraries of the others. They differ if those of the source's primaries do.
func spreadLibraries(ctx context.Context, t *Target) error {
	if len(t.writers) == 1 {
		return nil
	}
	all, byShard := map[string]string{}, map[hashslot.Range]map[string]string{}
	err := ForEachShard(ctx, t.Dial, func(s Shard, c *Conn) (err error) {
		byShard[s.Slots], err = ListLibraries(ctx, c)
		maps.Copy(all, byShard[s.Slots])
		return err
	})
	for _, w := range t.writers {
		for name, code := range all {
			if err == nil && byShard[w.Slots][name] != code {
				err = w.apply(ctx, w.given.mark, false, Command{Args: [][]byte{[]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), []byte(code)}})
			}
		}
	}
	return err
}
