package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/reference"
	"github.com/atolldb/atoll/datanode/command/internal/handler/searchcmd"
)

// All returns the specs of all commands, in the order in which COMMAND lists them. Add new groups of commands here.
func All() []family.Spec {
	return reference.WithArgs(slices.Concat(
		connectionSpecs(),
		clientSpecs(),
		serverSpecs(),
		transactionSpecs(),
		pubsubSpecs(),
		processSpecs(),
		waitSpecs(),
		roleSpecs(),
		sentinelSpecs(),
		failoverSpecs(),
		exportSpecs(),
		changesSpecs(),
		scriptSpecs(),
		functionSpecs(),
		writableSpecs(),
		clusterSpecs(),
		clusterModeSpecs(),
		importSpecs(),
		family.Specs(),
		searchSpecs(searchcmd.Specs()),
	))
}
