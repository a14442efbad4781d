package fairshare

import (
	"math"
	"time"
)

// Kind names one of the program's pools.
type Kind int

const (
	// Exports are the RDB files that a data node sends. Each pins a snapshot, and with it memory and disk space.
	Exports Kind = iota
	// HotKeys are the requests for which a data node counts keys.
	HotKeys
	// ScriptSlices are the time slices of long scripts. The script engine resizes the pool to its processors.
	ScriptSlices
	// FeedCalls are the calls of the change feed that may have an unfinished page in memory.
	FeedCalls
	// FeedSteps are the steps in which the change feed reads the log.
	FeedSteps
	// LargeCommits is a store's turn to commit a large transaction.
	LargeCommits
	// APIRequests are tenants' requests to a metadata node.
	APIRequests
	// DataRequests are the requests that a metadata node passes on to data nodes, such as those of the key browser.
	DataRequests

	kindCount
)

// Limits are the bounds of a Pool.
type Limits struct {
	Slots int
	// HolderSlotsMax is the most slots that one holder has. Its further requests wait. 0 is no limit.
	HolderSlotsMax int
	// HolderRequestsMax is the most slots that one holder has or waits for. Its further requests are refused. 0 is no limit.
	HolderRequestsMax int
	// WaitMax is how long a request waits for a slot. With 0 it waits until its context ends.
	WaitMax time.Duration
	// Window is how long the pool observes its slots before it ends one. With 0 it ends none, which suits work that is always short.
	Window time.Duration
	// CrawlBytesPerSecond is the rate below which a slot crawls, if it is also stalled for most of a window.
	CrawlBytesPerSecond int
}

// Limits returns the kind's row in the table of pools.
func (k Kind) Limits() Limits {
	return [kindCount]Limits{
		Exports: {Slots: 4, HolderRequestsMax: 1, Window: 5 * time.Second, CrawlBytesPerSecond: 1 << 20},
		// The metadata node gives up a few seconds after the count should have ended.
		HotKeys:      {Slots: 32, HolderRequestsMax: 4, WaitMax: 2 * time.Second, Window: 250 * time.Millisecond},
		ScriptSlices: {Slots: 1},
		FeedCalls:    {Slots: math.MaxInt, HolderSlotsMax: 1},
		FeedSteps:    {Slots: 1},
		LargeCommits: {Slots: 1},
		// A request that can't be ended waits up to 8 s for a data node. The server allows 15 s until it has read a request's body.
		APIRequests:  {Slots: 256, HolderRequestsMax: 16, WaitMax: 10 * time.Second, Window: time.Second, CrawlBytesPerSecond: 64 << 10},
		DataRequests: {Slots: 256, HolderRequestsMax: 8, WaitMax: 10 * time.Second, Window: time.Second},
	}[k]
}
