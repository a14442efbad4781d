// Package shard groups the commands' side of a split namespace: the slots that a request uses, its route to the shards, and
// the commands of Redis Cluster.
package shard
