// Package sessions tests what a client sees on each route to its keys: directly, or through a replica, a balancer, another group
// or a shard.
package sessions
