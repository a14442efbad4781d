package server

import (
	"context"
	"errors"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/host/machine"
)

// Command builds the "atoll server" command, which runs a metadata node and a data node in one process.
func Command(p *cli.Program) *cobra.Command {
	c := nodeCommand(p, "server", "Run a complete server: a metadata node and a data node", config.DataKeys(append(config.MetaKeys(), "from", "from-at", "from-accept-loss")...), true, true)
	c.Long = c.Short + `.

It needs no flags, and then listens only on this machine. Each flag is also an environment variable (ATOLL_DATA_DIR)
and a key of the --config file. To start from a backup, see --from in --help-all.

With --from, it starts a new cluster on an empty data directory, with the namespaces, tokens and data of a backup
destination or a save. A destination is restored as by backup fetch: to the end of its archived log, or to --from-at.
BGSAVE writes saves to DATA-DIR/data/saves. The source is verified, and never modified.

The new cluster has its own id and no backup schedule, and can run alongside the original. All tokens that were valid at
the restored time work, even if they were revoked later. A new admin token is written too. Later starts may keep the
same --from: they continue with the data directory's current contents.

If the cluster had several groups, the log begins with a plan for all of them, and this process has group 1. Start every
other data node with --from too: the cluster gives it a group, and the point in time.`
	return c
}

// MetaCommand builds the "atoll meta" command, which runs a metadata node.
func MetaCommand(p *cli.Program) *cobra.Command {
	c := nodeCommand(p, "meta", "Run a metadata node, or manage the metadata nodes", config.NodeKeys(append(config.MetaKeys(), "secret-bytes-min")...), true, false)
	c.Long = c.Short + ".\n\nWithout a command, it runs a metadata node. Without --join, that node starts a new cluster."
	c.Args = cli.UnknownCommand
	return c
}

// DataCommand builds the "atoll data" command, which runs a data node.
func DataCommand(p *cli.Program) *cobra.Command {
	return nodeCommand(p, "data", "Run a data node of the cluster given by --join", config.DataKeys("from", "from-at", "from-accept-loss"), false, true)
}

func nodeCommand(p *cli.Program, use, short string, keys []string, meta, data bool) *cobra.Command {
	return p.Command(use, short, cobra.NoArgs, keys, func(ctx context.Context, c *config.Config, _ []string) error {
		if !meta && len(c.List("join")) == 0 {
			return errors.New("--join (ATOLL_JOIN): a data node needs the cluster address of a metadata node")
		}
		n := &node{program: p, config: c}
		n.openLog()
		for _, name := range c.UnknownVars {
			n.log.Warn("there is no such variable: see docs/reference/configuration.md", "name", name)
		}
		restrictUmask(p.Machine)
		if p.Machine.IsReal() {
			n.container = n.containerMemoryLimit()
			n.setMemoryLimit(p.Environ, data)
			stop := startIdleCollector(ctx, p.Environ)
			defer stop()
		}
		err := n.open(ctx, meta, data)
		if err == nil {
			err = n.run(ctx)
		}
		if err = errors.Join(err, n.close()); err == nil {
			n.log.Info("stopped")
		}
		return err
	})
}

// restrictUmask makes new files accessible only to their owner. Files with tenant data, including Pebble's, must be so even when they
// are copied elsewhere.
func restrictUmask(m machine.Machine) {
	if m.IsReal() {
		syscall.Umask(0o077)
	}
}
