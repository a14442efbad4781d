package scan

import (
	"encoding/binary"
	"errors"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/rdb"
)

// footer is the size of the version and checksum at the end of a DUMP payload.
const footer = 2 + 8

var errDump = errors.New("the source's DUMP is damaged")

// openDump checks and parses a DUMP payload.
func openDump(key string, b []byte) (importer.Value, error) {
	end := len(b) - footer
	if end < 1 {
		return importer.Value{}, errDump
	}
	if sum := binary.LittleEndian.Uint64(b[end+2:]); sum != 0 && sum != rdb.Sum(0, b[:end+2]) {
		return importer.Value{}, errDump
	}
	flavour, _ := rdb.DumpFlavour(int(binary.LittleEndian.Uint16(b[end:])))
	return importer.Value{Key: []byte(key), Valkey: flavour == rdb.Valkey, Form: b[0], Body: b[1:end]}, nil
}
