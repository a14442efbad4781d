package command

import (
	"errors"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
)

// functionDump implements FUNCTION DUMP, which serializes all libraries in Redis' format.
func functionDump(c *Ctx) {
	var dump []byte
	all := c.librariesOf(c.Tx)
	for lib := range c.functionsOf(c.Tx).libraries.values() {
		code, _ := all.Code(lib.Name)
		c.Tx.ChargeBuffer(2 * (len(dump) + len(code))) // Twice the size, because append may copy the dump.
		dump = datatype.AppendLibraryDump(dump, code)
	}
	c.Out.Bulk(datatype.EndLibraryDump(dump, 0))
}

// functionRestore implements FUNCTION RESTORE. It adds either all libraries of the dump or none.
func functionRestore(c *Ctx) {
	flush, replace := false, false
	if len(c.Args) > 4 {
		c.failSub()
		return
	}
	if len(c.Args) == 4 {
		flush, replace = is(c.Args[3], "flush"), is(c.Args[3], "replace")
		if !flush && !replace && !is(c.Args[3], "append") {
			c.Fail(errRestorePolicy)
			return
		}
	}
	added, err := c.loadDump(c.Args[2])
	kept := new(functionSet)
	if err == nil && !flush {
		kept = c.functionsOf(c.Tx).without("") // No library has an empty name, so this only makes a copy.
		for _, lib := range added {
			if !replace && kept.libraries.get(lib.Name) != nil {
				c.Out.Error("ERR Library " + lib.Name + " already exists")
				return
			}
			kept = kept.without(lib.Name)
		}
	}
	if err == nil {
		err = c.putFunctions(kept, added)
	}
	if err != nil {
		c.Fail(err)
		return
	}
	c.Out.OK()
}

// loadDump loads all libraries of a dump. It fails if two of them have the same name.
func (c *Ctx) loadDump(dump []byte) (list []loadedLibrary, err error) {
	if err := c.admitDump(dump); err != nil {
		return nil, err
	}
	codes, err := datatype.OpenLibraryDump(dump)
	switch { // Use Redis' error texts.
	case errors.Is(err, datatype.ErrDump):
		return nil, Error("ERR Failed loading library payload")
	case errors.Is(err, datatype.ErrDumpNoFunction):
		return nil, Error("ERR given type is not a function")
	case errors.Is(err, datatype.ErrDumpEarly):
		return nil, Error("ERR Pre-GA function format not supported")
	case err != nil:
		return nil, err
	}
	if r := c.Session.ns.rules; r != nil {
		r.checkValueSize(c.Session.ns.state, codes) // Called only to record a library that exceeds the soft limit.
	}
	names, all := make(map[string]bool), new(functionSet)
	for _, code := range codes {
		lib, err := c.loadLibrary(code, func(name string) bool { return names[name] })
		if err != nil {
			return nil, err
		}
		// Check after each library, because each can register a megabyte of descriptions.
		if all.tally(lib.Library, 1); all.tooLarge() {
			return nil, script.ErrFunctions
		}
		names[lib.Name] = true
		list = append(list, lib)
	}
	return list, nil
}

// admitDump checks a dump against the namespace's limits, and charges the memory for its libraries to the transaction,
// before any of them is decompressed.
func (c *Ctx) admitDump(dump []byte) error {
	count, total, largest := datatype.MeasureLibraryDump(dump)
	if count > script.FunctionsMax { // Each library has at least one function.
		return script.ErrFunctions
	}
	if limit := c.Session.ns.rules.valueMax(); limit > 0 && int64(largest) > limit {
		c.Limited++
		return family.ErrLimitValue
	}
	c.Tx.ChargeWorking(total)
	return nil
}

// restoreFunctionsUnsent returns how many bytes FUNCTION RESTORE stores beyond the size of its argument, which is
// compressed. The quota check adds them to the command's size.
func restoreFunctionsUnsent(_ *store.Tx, _ int, args [][]byte) (keys, bytes int64) {
	_, total, _ := datatype.MeasureLibraryDump(args[2])
	return 0, int64(max(0, total-len(args[2])))
}
