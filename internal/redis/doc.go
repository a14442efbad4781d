// Package redis groups the conventions of Redis that both planes and the command line share: the client's side of RESP, the
// table of data types, hash slots and glob patterns.
package redis
