// Package txn groups the data structures of a transaction: its memory, and the index of its uncommitted writes.
package txn
