// Package recovery tests saves, backups, point-in-time restores and the recovery of lost writes.
package recovery
