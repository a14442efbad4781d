// Package disk groups the store's use of the disk: reads, compactions, the pacing of writers, each tenant's share of a full
// disk, and the check of Pebble's files.
package disk
