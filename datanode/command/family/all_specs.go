package family

import "slices"

// Specs returns the specs of every data family.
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
	)
}

// Group gives the specs of one family what they have in common.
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
	flagsReadFast  = FlagReadOnly | FlagFast | FlagShort
	flagsReadWalk  = FlagReadOnly | FlagFast // in Redis, where it doesn't walk
	flagsWrite     = FlagWrite
	flagsWriteFast = FlagWrite | FlagFast | FlagShort
	flagsWriteMany = FlagWrite | FlagFast // in Redis; a count says how many rows it takes
	flagsGrow      = FlagWrite | FlagDenyOOM
	flagsGrowFast  = FlagWrite | FlagDenyOOM | FlagFast | FlagShort
	flagsGrowShort = FlagWrite | FlagDenyOOM | FlagShort
)

// shortWithoutCount is the More of a command that takes one element unless a count says how many.
func shortWithoutCount(args [][]byte) Flags {
	if len(args) == 2 {
		return FlagShort
	}
	return 0
}
