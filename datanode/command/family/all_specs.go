package family

import "slices"

// Specs returns the specs of all data commands.
func Specs() []Spec {
	return slices.Concat(
		Group("string", stringSpecs()),
		Group("string", conditionSpecs()),
		Group("bitmap", bitmapSpecs()),
		Group("hyperloglog", hllSpecs()),
		Group("generic", keySpecs()),
		Group("generic", scanSpecs()),
		Group("generic", sortSpecs()),
		Group("generic", dumpSpecs()),
		Group("server", databaseSpecs()),
		Group("hash", hashSpecs()),
		Group("hash", hashExpireSpecs()),
		Group("hash", hashExSpecs()),
		Group("set", setSpecs()),
		Group("set", setOperationSpecs()),
		Group("list", listSpecs()),
		Group("list", listBlockSpecs()),
		Group("sorted-set", zsetSpecs()),
		Group("sorted-set", zrangeSpecs()),
		Group("sorted-set", zsetOperationSpecs()),
		Group("sorted-set", zsetPopSpecs()),
		Group("stream", streamSpecs()),
		Group("stream", streamGroupSpecs()),
		Group("geo", geoSpecs()),
		Group("bloom", bloomSpecs()),
		Group("json", jsonSpecs()),
		Group("timeseries", timeSeriesSpecs()),
		Group("timeseries", timeSeriesQuerySpecs()),
		Group("tdigest", tdigestSpecs()),
		Group("sortedint", sortedIntSpecs()),
	)
}

// Group sets the COMMAND DOCS group of the specs and their subcommands, gives them ScopeTenant, and returns specs.
func Group(group string, specs []Spec) []Spec {
	for i := range specs {
		specs[i].Group, specs[i].Scope = group, ScopeTenant
		for j := range specs[i].Subs {
			specs[i].Subs[j].Group, specs[i].Subs[j].Scope = group, ScopeTenant
		}
	}
	return specs
}

// The usual flags of data commands.
const (
	flagsRead      = FlagReadOnly
	flagsReadFast  = FlagReadOnly | FlagFast
	flagsWrite     = FlagWrite
	flagsWriteFast = FlagWrite | FlagFast
	flagsGrow      = FlagWrite | FlagDenyOOM
	flagsGrowFast  = FlagWrite | FlagDenyOOM | FlagFast
)
