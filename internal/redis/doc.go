// Package redis groups the conventions of Redis that several parts of the program share: the client's side of RESP, the
// table of data types, hash slots and glob patterns.
package redis
