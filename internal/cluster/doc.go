// Package cluster groups the rules on which data nodes and metadata nodes must agree: which group owns a shard, which state
// of the metadata is newer, which region is active, how long data is retained, where backups go after a drill, and how they
// encrypt the metadata.
package cluster
