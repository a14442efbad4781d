package functions

import (
	"errors"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
)

// Dump returns the payload of FUNCTION DUMP, which has all libraries in Redis' format.
func (s Store) Dump() []byte {
	var dump []byte
	rows := s.storedLibraries()
	for lib := range s.Index().libraries.values() {
		code, _ := rows.Code(lib.Name)
		s.Tx.ChargeBuffer(2 * (len(dump) + len(code))) // Twice the size, because append may copy the dump.
		dump = datatype.AppendLibraryDump(dump, code)
	}
	return datatype.EndLibraryDump(dump, 0)
}

// OpenDump returns the code of each library in a payload of FUNCTION DUMP. Its errors have Redis' texts.
func OpenDump(dump []byte) ([][]byte, error) {
	codes, err := datatype.OpenLibraryDump(dump)
	switch {
	case errors.Is(err, datatype.ErrDump):
		return nil, family.Error("ERR Failed loading library payload")
	case errors.Is(err, datatype.ErrDumpNoFunction):
		return nil, family.Error("ERR given type is not a function")
	case errors.Is(err, datatype.ErrDumpEarly):
		return nil, family.Error("ERR Pre-GA function format not supported")
	}
	return codes, err
}

// LoadAll loads the libraries of a dump, and fails as soon as they exceed a namespace's limits on functions. load runs
// one library's code, and must fail if taken is true for the library's name.
func LoadAll(codes [][]byte, load func(code []byte, taken func(name string) bool) (Loaded, error)) (list []Loaded, err error) {
	names, all := make(map[string]bool), new(Index)
	for _, code := range codes {
		lib, err := load(code, func(name string) bool { return names[name] })
		if err != nil {
			return nil, err
		}
		// Check after each library, because each can register a megabyte of descriptions.
		if all.updateCounts(lib.Library, 1); all.tooLarge() {
			return nil, script.ErrFunctions
		}
		names[lib.Name] = true
		list = append(list, lib)
	}
	return list, nil
}
