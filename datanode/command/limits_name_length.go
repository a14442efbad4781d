package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/reference"
	"github.com/atolldb/atoll/datanode/datatype"
)

// checkNames refuses a command that would create a key, hash field or member longer than datatype.NameMax. Existing
// data with a longer name can still be read, renamed and deleted.
func checkNames(c *candidate) string {
	if c.cmd.Flags&family.FlagWrite == 0 || !slices.ContainsFunc(c.args, tooLong) { // This is the common case.
		return ""
	}
	for name := range reference.StoredNames(&c.cmd.Spec, c.args, c.cmd.addsData()) {
		if tooLong(name) {
			return ErrorText(datatype.ErrLongName)
		}
	}
	return ""
}

func tooLong(name []byte) bool { return len(name) > datatype.NameMax }
