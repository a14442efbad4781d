// Package datatype implements the Redis data types on the rows of a store transaction: strings, hashes, lists, sets,
// sorted sets and streams, and keys with their expiry. It also parses and formats the numbers, patterns and ranges that
// they share. It doesn't depend on the Redis protocol. See DESIGN.md.
package datatype
