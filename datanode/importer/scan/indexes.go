package scan

import (
	"context"

	"github.com/atolldb/atoll/datanode/importer"
)

// prepareIndexes creates the source's search indexes before the keys are copied.
func (s *Source) prepareIndexes(ctx context.Context, e Extras) error {
	i, db, err := s.Route(0)
	if err != nil || i < 0 {
		return err
	}
	return s.Targets[i].PrepareIndexes(ctx, db, e.Indexes())
}

// finishIndexes applies the changes of definitions since prepareIndexes, and reports what is left out.
func (s *Source) finishIndexes(ctx context.Context, e Extras) error {
	if err := s.nodes[0].reportSwappedIndexes(ctx); err != nil {
		return err
	}
	i, db, err := s.Route(0)
	if err != nil {
		return err
	}
	if i >= 0 {
		return e.loadIndexes(ctx, s.Targets[i], db)
	}
	for _, name := range e.indexes.Names() {
		s.Targets[0].ReportUnselected("search index in database 0", name)
	}
	return nil
}

// reportSwappedIndexes reports the indexes that SWAPDB has moved out of database 0, which only happens in Atoll.
func (n *node) reportSwappedIndexes(ctx context.Context) error {
	for db, r := range n.readers {
		if !n.isAtoll || db == 0 || r == nil {
			continue
		}
		err := n.withDB(ctx, db, func(c *importer.Conn) error {
			names, err := importer.ListIndexes(ctx, c)
			for _, name := range names {
				n.Targets[0].ReportSkipped("search index outside database 0", name)
			}
			return err
		})
		if err != nil && !importer.Refused(err) { // A refusal has been reported for database 0.
			return err
		}
	}
	return nil
}
