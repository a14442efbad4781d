// Package background groups the bookkeeping of the store's background work: what has changed, what is due, and what has
// failed.
package background
