// Package storage groups the helpers that the store shares with the packages around it: the choice of keys to evict, disk
// usage, Pebble's file system, and ways to avoid tombstones.
package storage
