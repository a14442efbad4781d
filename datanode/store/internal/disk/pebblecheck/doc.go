// Package pebblecheck checks Pebble's files for damage without changing them. It validates the MANIFEST before Pebble
// opens it, verifies the checksums of sstables, and provides a copy-on-write filesystem for a dry run of recovery.
package pebblecheck

import "errors"

// PebbleDir is the subdirectory of a store that holds Pebble's files.
const PebbleDir = "pebble"

var (
	// ErrDamage marks stored data that is corrupt or missing.
	ErrDamage = errors.New("stored data is damaged")
	// ErrFormat marks files of an unsupported format version.
	ErrFormat = errors.New("store has an unknown format")
)
