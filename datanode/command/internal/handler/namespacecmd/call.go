// Package namespacecmd has the requests and replies of the NAMESPACE command, with which admins manage tenants as in Apache
// Kvrocks. The executor sends the requests to the metadata leader.
package namespacecmd

import (
	"github.com/atolldb/atoll/rpc/keyevent"
)

// Op is a kind of change to a namespace, requested by the NAMESPACE command or a tenant's CONFIG SET.
type Op uint8

const (
	// Add creates a namespace with one read-write token.
	Add Op = iota + 1
	// Set replaces all tokens of a namespace with a single new token.
	Set
	// Del deletes a namespace with its data.
	Del
	// Notify sets notify-keyspace-events for the namespace Call.ID.
	Notify
)

// Call is a request to change a namespace.
type Call struct {
	Op        Op
	Name      string
	TokenHash []byte // The hash of the new token's secret, from tenant.View.HashSecret.
	TokenID   string // The caller's token, for the audit log.
	Client    string // The caller's network address.
	// ID and Events are used only by Notify, which ignores Name.
	ID     uint64
	Events keyevent.Classes
}

// Status is the outcome of a Call.
type Status uint8

const (
	// OK means that the change was made.
	OK Status = iota
	// Exists means that the name is already in use.
	Exists
	// TokenExists means that the token's secret is already in use.
	TokenExists
	// NotFound means that no namespace has the name.
	NotFound
	// Forbidden means that the change is not allowed for the default namespace.
	Forbidden
	// Invalid means that a field is invalid. The result's message names the field and its limit.
	Invalid
)

// Result is the response to a Call.
type Result struct {
	Status  Status
	Message string
	Lagging []string // The registered nodes that did not apply the change in time.
}
