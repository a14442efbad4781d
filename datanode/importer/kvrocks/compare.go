package kvrocks

import (
	"context"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/internal/libraryset"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// Compare compares a namespace with its target, and changes neither side. Several goroutines may call it for different namespaces.
//
// With Finish, it is the import's own check, and covers only the keys, because the function libraries are copied afterwards. Otherwise it
// also compares the libraries, and adds those that an import leaves out to the target's report.
func (s *Source) Compare(ctx context.Context, n Namespace, c *scan.Comparison) error {
	link, target := s.newLink(n.Name), s.Target(n)
	defer link.Close()
	if !s.Finish {
		if err := s.compareLibraries(ctx, &link, target, c); err != nil {
			return err
		}
	}
	err := link.DoWithRetry(ctx, func(source *importer.Conn) error { return c.CompareDatabase(ctx, source, 0, target, 0) })
	if err != nil {
		return err
	}
	var others []int
	err = link.DoWithRetry(ctx, func(*importer.Conn) (err error) {
		others, err = otherDatabases(ctx, target)
		return err
	})
	if err != nil {
		return err
	}
	// Look has found that the source has no numbered databases, so it lacks all keys in these.
	for _, db := range others {
		if err := link.DoWithRetry(ctx, func(*importer.Conn) error { return c.CompareDatabase(ctx, nil, db, target, db) }); err != nil {
			return err
		}
	}
	return nil
}

func (s *Source) compareLibraries(ctx context.Context, link *scan.Link, target *importer.Target, c *scan.Comparison) error {
	var want libraryset.Set
	var differences []importer.Difference
	err := link.DoWithRetry(ctx, func(source *importer.Conn) (err error) {
		want = libraryset.Set{} // The libraries may have changed since a failed attempt.
		if err := want.AddFrom(ctx, source); err != nil {
			return err
		}
		differences, err = want.Compare(ctx, target, false, s.Log)
		return err
	})
	if err != nil {
		return err
	}
	want.ReportLeftOut(target)
	c.LibrariesSkipped = c.LibrariesSkipped || want.Unlisted
	c.Different += int64(len(differences))
	c.First = append(c.First, differences...)
	return nil
}

// otherDatabases returns the databases other than 0 that have keys in any shard of the target.
func otherDatabases(ctx context.Context, t *importer.Target) (dbs []int, err error) {
	err = importer.ForEachShard(ctx, t.DialReader, func(_ importer.Shard, conn *importer.Conn) error {
		info, err := scan.ReadInfoSections(ctx, conn, "keyspace")
		for field := range info {
			var db int
			if _, err := fmt.Sscanf(field, "db%d", &db); err == nil && db > 0 {
				dbs = append(dbs, db)
			}
		}
		return err
	})
	slices.Sort(dbs)
	return slices.Compact(dbs), err
}
