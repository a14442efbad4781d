package command

import (
	"iter"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/reference"
	"github.com/atolldb/atoll/datanode/datatype"
)

// checkNames refuses a command that would create a key, hash field or member longer than datatype.NameMax. Existing
// data with a longer name can still be read, renamed and deleted.
func checkNames(c *candidate) string {
	if c.cmd.Flags&family.FlagWrite == 0 || !slices.ContainsFunc(c.args, tooLong) { // This is the common case.
		return ""
	}
	for name := range c.cmd.storedNames(c.args) {
		if tooLong(name) {
			return ErrorText(datatype.ErrLongName)
		}
	}
	return ""
}

func tooLong(name []byte) bool { return len(name) > datatype.NameMax }

// storedNames yields the arguments that a write may store as names, such as keys, hash fields and set members.
func (c *command) storedNames(args [][]byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, k := range reference.KeysOf(&c.Spec, args) {
			makes := slices.Contains(k.Flags, "insert") || slices.Contains(k.Flags, "update") && (c.addsData() || slices.Contains(k.Flags, "OW"))
			if makes && !yield(args[k.Index]) {
				return
			}
		}
		for i := range c.Names.Uses {
			for _, at := range c.Names.Uses[i].Positions(args, nil) {
				if !yield(args[at]) {
					return
				}
			}
		}
	}
}
