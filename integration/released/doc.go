// Package released tests compatibility with earlier releases: their stored data, their frames between nodes, their
// flags, routes and metrics, and rolling upgrades from them.
package released
