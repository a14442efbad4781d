package kvrocks

import (
	"context"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// FindUnsupportedKeys calls left for each key of a namespace that an import would leave out or convert. It changes nothing, and may
// call left more than once for a key.
func (s *Source) FindUnsupportedKeys(ctx context.Context, n Namespace, left func(scan.Left) error) error {
	link, cursor := s.newLink(n.Name), scan.Cursor{}
	defer link.Close()
	reader := scan.Reader{Modules: true, Series: true, SortedInts: true, Left: left, Now: s.Now}
	return link.DoWithRetry(ctx, func(c *importer.Conn) error {
		reader.Conn = c
		return reader.FindUnsupportedKeys(ctx, &cursor)
	})
}

// ReadExtras returns the search indexes of a namespace, and the function libraries, which all namespaces share.
func (s *Source) ReadExtras(ctx context.Context, n Namespace) (extras scan.Extras, err error) {
	link := s.newLink(n.Name)
	defer link.Close()
	err = link.DoWithRetry(ctx, func(c *importer.Conn) error {
		extras, err = scan.ReadExtras(ctx, c)
		return err
	})
	return extras, err
}
