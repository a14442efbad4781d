// Package cache groups the store's caches above Pebble's block cache: of rows, of ranges, of decoded lists and values, and
// of the locations of data blocks.
package cache
