// Package atomicfile atomically replaces small files, such as those that hold a node's identity, and protects JSON
// records with a checksum. For files on Pebble's filesystem interface, data nodes use datanode/diskfile instead.
package atomicfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
)

// Write replaces a file so that a crash at any step leaves either the old or the new content. The file is readable only
// by its owner. When Write returns nil, the new content is durable. Calls for the same path must not run concurrently.
func Write(path string, data []byte) error {
	temp := path + ".tmp"
	f, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	err = errors.Join(err, f.Chmod(0o600), f.Sync(), f.Close()) // A temporary file left by a crash may have another mode.
	if err == nil {
		err = os.Rename(temp, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temp))
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir fsyncs a directory, which makes its entries durable.
func SyncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Seal computes a record's checksum and stores it in *checksum, which must be a field of the record. The checksum is
// the hexadecimal CRC-32C of the record's JSON encoding with that field empty.
func Seal(record any, checksum *string) error {
	*checksum = ""
	b, err := json.Marshal(record)
	if err != nil {
		return err
	}
	*checksum = fmt.Sprintf("%08x", crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	return nil
}

// WriteSealed stores the record's checksum in *checksum, a field of the record, and atomically writes the record as
// indented JSON.
func WriteSealed(path string, record any, checksum *string) error {
	if err := Seal(record, checksum); err != nil {
		return err
	}
	b, err := json.MarshalIndent(record, "", "  ")
	if err != nil {
		return err
	}
	return Write(path, append(b, '\n'))
}

// Sealed reports whether *checksum, a field of the record, matches the record's content.
func Sealed(record any, checksum *string) bool {
	had := *checksum
	return Seal(record, checksum) == nil && *checksum == had
}
