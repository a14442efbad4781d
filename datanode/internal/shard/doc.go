// Package shard groups a data node's work on whole shards: moving and splitting them, and noticing which have changed.
package shard
