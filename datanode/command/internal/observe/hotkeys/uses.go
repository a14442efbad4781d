package hotkeys

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
)

// use is one read or write of a key.
type use struct {
	db    int
	name  []byte
	write bool
}

// forEachUse visits the keys that a command names. It skips the keys that a script declares, because the script's commands
// count instead.
func forEachUse(spec *family.Spec, db int, args [][]byte, visit func(use)) {
	if spec.Flags&(family.FlagWrite|family.FlagReadOnly) == 0 || spec.Flags&family.FlagScript != 0 {
		return
	}
	targetDB := db
	if spec.Other != nil {
		if other, ok := spec.Other(args); ok {
			targetDB = other
		}
	}
	writes := spec.Flags&family.FlagWrite != 0 && (spec.OnlyReads == nil || !spec.OnlyReads(args))
	positions := spec.Keys.Positions(args, nil)
	for i, at := range positions {
		u := use{db: db, name: args[at], write: writes && !isSource(spec.Keys.Uses, i)}
		if i > 0 {
			u.db = targetDB
		}
		visit(u)
	}
	if len(positions) == 1 && targetDB != db { // MOVE names its source and its target with one argument.
		visit(use{db: targetDB, name: args[positions[0]], write: writes})
	}
}

// isSource reports whether a write command only reads its key with this index, as SUNIONSTORE does with all but the first.
func isSource(specs []family.KeyUse, index int) bool {
	if len(specs) < 2 {
		return false
	}
	spec := specs[0]
	if index > 0 {
		spec = specs[len(specs)-1]
	}
	return slices.Contains(spec.Flags, "RO")
}
