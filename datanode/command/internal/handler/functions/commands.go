package functions

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	errLibraryUnknown = family.Error("ERR Library not found")
	errFunctionFlush  = family.Error("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
	errRestorePolicy  = family.Error("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
)

// Call is one call of a FUNCTION subcommand that has a transaction.
type Call struct {
	*family.Ctx
	Store Store
	// Fail replaces Ctx.Fail, which doesn't know the errors of the executor.
	Fail func(error)
	// LoadLibrary runs a library's code, as LoadAll describes.
	LoadLibrary func(code []byte, taken func(name string) bool) (Loaded, error)
	// NoteSizes records a library that exceeds the namespace's soft limit on the size of a value.
	NoteSizes func(codes [][]byte)
}

// Delete implements FUNCTION DELETE.
func (c *Call) Delete() {
	if !c.Store.Delete(string(c.Args[2])) {
		c.Fail(errLibraryUnknown)
		return
	}
	c.Out.OK()
}

// Flush implements FUNCTION FLUSH.
func (c *Call) Flush() {
	switch {
	case len(c.Args) > 3:
		c.failSubcommandArity()
	case !wire.IsFlushMode(c.Args[2:]):
		c.Fail(errFunctionFlush)
	default:
		if err := c.Store.ReplaceAll(); err != nil {
			c.Fail(err)
			return
		}
		c.Out.OK()
	}
}

// failSubcommandArity replies that a subcommand has too many arguments, for the cases that its arity doesn't catch.
func (c *Call) failSubcommandArity() {
	c.Out.Error("ERR unknown subcommand or wrong number of arguments for '" + wire.Printable(c.Args[1], 128) + "'. Try " + strings.ToUpper(string(c.Args[0])) + " HELP.")
}

// Load implements FUNCTION LOAD. It makes all checks before it writes anything.
func (c *Call) Load() {
	replace, code := false, c.Args[len(c.Args)-1]
	for _, option := range c.Args[2 : len(c.Args)-1] {
		if !wire.IsKeyword(option, "replace") {
			c.Out.Error("ERR Unknown option given: " + wire.Printable(option, 128))
			return
		}
		replace = true
	}
	index := c.Store.Index()
	lib, err := c.LoadLibrary(code, func(name string) bool { return !replace && index.HasLibrary(name) })
	if err == nil {
		err = c.Store.AddOrReplace(lib)
	}
	if err != nil {
		c.Fail(err)
		return
	}
	c.Out.BulkString(lib.Name)
}

// List implements FUNCTION LIST.
func (c *Call) List() {
	pattern, code, refusal := ParseListOptions(c.Ctx)
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	c.Store.WriteList(c.Out, pattern, code)
}

// Dump implements FUNCTION DUMP, which serializes all libraries in Redis' format.
func (c *Call) Dump() { c.Out.Bulk(c.Store.Dump()) }

// Restore implements FUNCTION RESTORE. It adds either all libraries of the dump or none.
func (c *Call) Restore() {
	flush, replace := false, false
	if len(c.Args) > 4 {
		c.failSubcommandArity()
		return
	}
	if len(c.Args) == 4 {
		flush, replace = wire.IsKeyword(c.Args[3], "flush"), wire.IsKeyword(c.Args[3], "replace")
		if !flush && !replace && !wire.IsKeyword(c.Args[3], "append") {
			c.Fail(errRestorePolicy)
			return
		}
	}
	added, err := c.loadDump(c.Args[2])
	switch all := c.Store; {
	case err != nil:
	case flush:
		err = all.ReplaceAll(added...)
	case replace:
		err = all.AddOrReplace(added...)
	default:
		err = all.AddNew(added...)
	}
	if err != nil {
		c.Fail(err)
		return
	}
	c.Out.OK()
}

// loadDump loads all libraries of a dump. It fails if two of them have the same name.
func (c *Call) loadDump(dump []byte) ([]Loaded, error) {
	if err := c.admitDump(dump); err != nil {
		return nil, err
	}
	codes, err := OpenDump(dump)
	if err != nil {
		return nil, err
	}
	c.NoteSizes(codes)
	return LoadAll(codes, c.LoadLibrary)
}

// admitDump checks a dump against the namespace's limits, and charges the memory for its libraries to the transaction,
// before any of them is decompressed.
func (c *Call) admitDump(dump []byte) error {
	count, total, largest := datatype.MeasureLibraryDump(dump)
	if count > script.FunctionsMax { // Each library has at least one function.
		return script.ErrFunctions
	}
	if c.Longest > 0 && int64(largest) > c.Longest {
		c.Limited++
		return family.ErrLimitValue
	}
	c.Tx.ChargeWorking(total)
	return nil
}

// RestoreUnsent returns how many bytes FUNCTION RESTORE stores beyond the size of its argument, which is
// compressed. The quota check adds them to the command's size.
func RestoreUnsent(_ *store.Tx, _ int, args [][]byte) (keys, bytes int64) {
	_, total, _ := datatype.MeasureLibraryDump(args[2])
	return 0, int64(max(0, total-len(args[2])))
}
