package rdb

import "github.com/atolldb/atoll/datanode/internal/value/lzf"

// LZFGrowth is the most output bytes of a decompression per input byte.
const LZFGrowth = lzf.Growth

// AppendLZF appends the compression of src if that takes at most limit bytes. It gives up exactly where liblzf does.
func AppendLZF(dst, src []byte, limit int) ([]byte, bool) {
	return lzf.AppendCompressed(nil, dst, src, limit)
}

// AppendUnLZF appends the decompression of src, which must have exactly n bytes.
func AppendUnLZF(dst, src []byte, n int) ([]byte, bool) {
	return lzf.AppendDecompressed(nil, dst, src, n)
}
