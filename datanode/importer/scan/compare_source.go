package scan

import (
	"context"
	"maps"
	"strconv"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/internal/libraryset"
)

// Compare compares the source's keys and function libraries with the targets, and changes neither side. It may run beside an import by
// another Source.
//
// With Finish, it is the check of an import that is about to end. Otherwise it adds the libraries that an import leaves out to the first
// target's report, and skips the libraries of a target whose import is unfinished, because they are copied last.
func (s *Source) Compare(ctx context.Context, c *Comparison) error {
	defer s.close()
	if err := s.connect(ctx); err != nil {
		return err
	}
	if err := s.checkKvrocksSlots(ctx); err != nil {
		return err
	}
	if err := s.compareLibraries(ctx, c); err != nil {
		return err
	}
	listed := map[int]bool{}
	for _, n := range s.nodes {
		info, err := n.info(ctx)
		if err != nil {
			return err
		}
		dbs, err := n.databases(ctx, info)
		if err != nil {
			return err
		}
		for _, db := range dbs {
			listed[db] = true
			if err := n.compareDatabase(ctx, c, db, true); err != nil {
				return err
			}
		}
	}
	return s.compareEmptyDatabases(ctx, c, listed)
}

// compareDatabase compares a database with its destination, unless it is left out. The node isn't asked about a database that it
// doesn't have.
func (n *node) compareDatabase(ctx context.Context, c *Comparison, db int, exists bool) error {
	i, to, err := n.Route(db)
	if err != nil || i < 0 {
		return err
	}
	known := len(c.First)
	if exists {
		err = n.withDB(ctx, db, func(source *importer.Conn) error { return c.CompareDatabase(ctx, source, db, n.Targets[i], to) })
	} else {
		err = n.link.DoWithRetry(ctx, func(*importer.Conn) error { return c.CompareDatabase(ctx, nil, db, n.Targets[i], to) })
	}
	for k := known; k < len(c.First); k++ {
		c.First[k].Namespace = i
	}
	return err
}

// routedDatabasesMax bounds the database numbers that are passed to Route, which can't list the databases that it routes.
const routedDatabasesMax = 1 << 16

// compareEmptyDatabases compares the routed databases that no node has listed, if their destinations have keys.
func (s *Source) compareEmptyDatabases(ctx context.Context, c *Comparison, listed map[int]bool) error {
	first := s.nodes[0]
	var keyspaces []Info
	err := first.link.DoWithRetry(ctx, func(*importer.Conn) (err error) {
		keyspaces, err = readKeyspaces(ctx, s.Targets)
		return err
	})
	if err != nil {
		return err
	}
	for db := range routedDatabasesMax {
		i, to, err := s.Route(db)
		if err != nil { // Without a map, no database from here on has a destination.
			break
		}
		// A namespace that ignores SELECT would answer for an empty database with the keys of database 0.
		if listed[db] || i < 0 || keyspaces[i]["db"+strconv.Itoa(to)] == "" {
			continue
		}
		// The database may have got keys since it was found empty. It is read again if the node's databases were counted, as those
		// of a Kvrocks are, and it is among them.
		if err := first.compareDatabase(ctx, c, db, db < first.databaseCount); err != nil {
			return err
		}
	}
	return nil
}

// readKeyspaces returns, for each target, a field of INFO for each database that has keys in any shard.
func readKeyspaces(ctx context.Context, targets []*importer.Target) (keyspaces []Info, err error) {
	for _, t := range targets {
		all := Info{}
		err := importer.ForEachShard(ctx, t.DialReader, func(_ importer.Shard, conn *importer.Conn) error {
			info, err := ReadInfoSections(ctx, conn, "keyspace")
			maps.Copy(all, info)
			return err
		})
		if err != nil {
			return nil, err
		}
		keyspaces = append(keyspaces, all)
	}
	return keyspaces, nil
}

// compareLibraries compares each target's function libraries with those that an import gives it.
func (s *Source) compareLibraries(ctx context.Context, c *Comparison) error {
	var want libraryset.Set
	for _, n := range s.nodes {
		if err := n.withDB(ctx, 0, func(conn *importer.Conn) error { return want.AddFrom(ctx, conn) }); err != nil {
			return err
		}
	}
	c.LibrariesSkipped = c.LibrariesSkipped || want.Unlisted
	if !s.Finish {
		want.ReportLeftOut(s.Targets[0])
	}
	for i, t := range s.Targets {
		var differences []importer.Difference
		err := s.nodes[0].link.DoWithRetry(ctx, func(*importer.Conn) (err error) {
			differences, err = want.Compare(ctx, t, s.Finish, s.Log)
			return err
		})
		if err != nil {
			return err
		}
		for _, d := range differences {
			d.Namespace = i
			c.addDifference(d)
		}
	}
	return nil
}
