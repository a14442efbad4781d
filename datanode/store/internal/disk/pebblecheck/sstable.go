package pebblecheck

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// blockTrailer is the size of the trailer after each sstable block: the compression type (1 byte) and a checksum (4
// bytes).
const blockTrailer = 5

// CheckTable verifies the checksum of every block of an sstable, and calls report for each damaged block. It returns an
// error if it can't open the file or locate its blocks.
func CheckTable(ctx context.Context, fs vfs.FS, comparer *pebble.Comparer, path string, report func(replog.Finding)) (err error) {
	r, readable, err := openTable(ctx, fs, comparer, path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	l, err := r.Layout()
	if err != nil {
		return err
	}
	var data, filters []block.Handle
	for _, d := range l.Data {
		data = append(data, d.Handle)
	}
	for _, d := range l.Filter {
		filters = append(filters, d.Handle)
	}
	kinds := []struct {
		what string
		list []block.Handle
	}{
		{"index block", append(append([]block.Handle(nil), l.Index...), l.TopIndex)},
		{"block of range deletes", []block.Handle{l.RangeDel}}, {"block of range keys", []block.Handle{l.RangeKey}},
		{"value block", l.ValueBlock}, {"value index", []block.Handle{l.ValueIndex}},
		{"properties", []block.Handle{l.Properties}}, {"meta index", []block.Handle{l.MetaIndex}},
		{"blob references", []block.Handle{l.BlobReferenceIndex}}, {"data block", data}, {"filter block", filters},
	}
	var buf []byte
	for _, k := range kinds {
		for _, h := range k.list {
			if h.Length == 0 {
				continue
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if size := int(h.Length) + blockTrailer; cap(buf) < size {
				buf = make([]byte, size)
			}
			b := buf[:h.Length+blockTrailer]
			err := readable.ReadAt(ctx, b, int64(h.Offset))
			if err == nil {
				err = block.ValidateChecksum(block.ChecksumTypeCRC32c, b, h)
			}
			if err != nil {
				report(replog.Finding{File: path, Offset: int64(h.Offset), What: fmt.Sprintf("%s: %v", k.what, err)})
			}
		}
	}
	return nil
}

func openTable(ctx context.Context, fs vfs.FS, comparer *pebble.Comparer, path string) (*sstable.Reader, objstorage.Readable, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, nil, err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	o := &pebble.Options{Comparer: comparer}
	o.EnsureDefaults()
	r, err := sstable.NewReader(ctx, readable, o.MakeReaderOptions())
	if err != nil {
		return nil, nil, errors.Join(err, readable.Close())
	}
	return r, readable, nil
}

// IsPebbleFile reports whether name matches one of Pebble's file name patterns.
func IsPebbleFile(name string) bool {
	for _, prefix := range [...]string{"MANIFEST-", "OPTIONS-", "marker.", "temporary."} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	number, kind, _ := strings.Cut(name, ".")
	numbered := number != "" && strings.Trim(number, "0123456789") == ""
	return name == "LOCK" || numbered && (kind == "sst" || kind == "blob" || kind == "log" || kind == "dbtmp")
}
