// Package recovery groups the local state from which a data node recovers: its stores and saves, the log entries that its
// group has retained, and the check that its view of the metadata is still valid.
package recovery
