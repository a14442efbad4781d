package scan

import (
	"context"

	"github.com/atolldb/atoll/datanode/importer"
)

// FindUnsupportedKeys calls r.Left for each key that an import would leave out or convert, and writes nothing. It asks for the type of
// every key from the cursor on, and reads only the values of the types that can't always be imported. The Reader can't be
// used for an import afterwards.
func (r *Reader) FindUnsupportedKeys(ctx context.Context, c *Cursor) error {
	r.Target, r.surveying = discard{}, true
	for !c.Done {
		if err := r.VisitNextPage(ctx, c, batchKeys, func(keys []string) error { return r.CopyKeys(ctx, keys) }); err != nil {
			return err
		}
	}
	return nil
}

// alwaysImportable reports whether every value of a type can be imported, so that a survey needn't read it.
func (r *Reader) alwaysImportable(kind string) bool {
	_, plain := plainTypes[kind]
	return plain && kind != "bitmap" && (kind != "hash" || r.fieldExpiries != hiddenExpiries)
}

// discard is a Target that drops everything.
type discard struct{}

func (discard) Load(context.Context, *importer.Value) error            { return nil }
func (discard) Apply(context.Context, bool, ...importer.Command) error { return nil }
