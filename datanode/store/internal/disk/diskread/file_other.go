//go:build !linux

package diskread

import "github.com/cockroachdb/pebble/v2/vfs"

func newNativeFile(f plainFile) vfs.File { return &f }

type directReader struct{}

func (*directReader) close() {}
