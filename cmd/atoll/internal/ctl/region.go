package ctl

import (
	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
)

// RegionCommand builds the "atoll region" command.
func RegionCommand(p *cli.Program) *cobra.Command {
	return cli.Group("region", "Inspect standby regions, and change the active region",
		regionList(p),
		regionSwitch(p),
		regionLostChanges(p),
		regionPromote(p),
	)
}
