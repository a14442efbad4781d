// Package cluster groups the rules on which data nodes and metadata nodes must agree: which group owns a shard, which state
// of the metadata is newer, which region is active, and how long data is retained.
package cluster
