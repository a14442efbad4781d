package searchcmd

import (
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/internal/access/acl"
)

// Host is what a search command needs of the executor beyond its family.Ctx. It is valid until the command returns.
type Host interface {
	// Meter returns the meter that limits the command's time and memory.
	Meter() *search.Meter
	// SetTimeout sets the time limit. Zero stands for the maximum, which also bounds any other value.
	SetTimeout(d time.Duration)
	// Steps returns the state that the command keeps between its transactions. It is nil within MULTI or a script, which have only one.
	Steps() *Steps
	// EndStep leaves the command unanswered, so that it is called again after the transaction has committed.
	EndStep()
	// Allows reports whether the client's token has the access to all keys with these prefixes.
	Allows(prefixes []string, need acl.Access) bool
	// Authorize is like Allows, but returns the error reply for a denial, and adds it to ACL LOG.
	Authorize(prefixes []string, need acl.Access) error
	// CheckCreate returns the error reply if the namespace can't have indexes, because of its shards or the cluster's format version.
	CheckCreate() error
	// BackfillStall returns the reason why the namespace's indexes can't be built at present, or nil.
	BackfillStall() error
	// Fail ends the command with err, and discards the part of the reply that it has written. If the command has changed rows, Fail
	// discards the transaction by panicking with a store.Refusal. After an index.BuildingError, the command may be tried again.
	Fail(err error)
	// Namespace returns the state that the namespace's sessions share on this node.
	Namespace() *Namespace
	// Journal returns the journal of the command's batch.
	Journal() *Journal
}

// hostOf returns the Host of a command from Specs.
func hostOf(c *family.Ctx) Host { return c.Client.(Host) }
