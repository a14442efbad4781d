// Package sharding tests moves of namespaces between groups, splits into shards, and balancing.
package sharding
