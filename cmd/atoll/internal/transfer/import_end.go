package transfer

import (
	"context"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// EndImports ends all imports of a namespace, and returns their names.
func EndImports(ctx context.Context, c *config.Config, admin *adminapi.Client, namespace string) ([]string, error) {
	if _, err := admin.Namespace(ctx, namespace); err != nil {
		return nil, err
	}
	token, err := cli.BearerToken(c)
	if err != nil {
		return nil, err
	}
	d := &destination{Config: c, namespace: namespace, token: token, admin: admin}
	defer d.close(ctx)
	dial := func(ctx context.Context) (*importer.Conn, error) {
		conn, err := d.dial(ctx)
		if err != nil {
			return nil, fmt.Errorf("connect to a data node: %w", err)
		}
		return conn, nil
	}
	names := []string{}
	err = importer.ForEachShard(ctx, dial, func(_ importer.Shard, conn *importer.Conn) error {
		positions, err := importer.Positions(ctx, conn)
		if err != nil {
			return fmt.Errorf("list the imports of %s: %w", namespace, err)
		}
		for name := range positions {
			if _, err := conn.Do(ctx, "IMPORT", "END", name); err != nil {
				return fmt.Errorf("end the import %q of %s: %w", name, namespace, err)
			}
			names = append(names, name)
		}
		return nil
	})
	slices.Sort(names)
	return slices.Compact(names), err
}
