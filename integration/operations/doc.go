// Package operations tests how a node is run: its process and data directory, the operator's commands, status, and tenants' settings.
package operations
