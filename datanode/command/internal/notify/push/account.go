package push

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/base/fairshare"
)

// memoryShare limits the queues of all clients together to 1/memoryShare of the client-memory setting. Beyond that, a
// client is disconnected if it uses more than the average allowance per client, and its account uses more than the
// average allowance per account.
const memoryShare = 4

// Up to overdraftFactor times that limit, only the clients of the largest account are disconnected. That happens at their next
// message or at the next periodic check, so the others need room until then.
const overdraftFactor = 2

// Node holds the totals and the limit of all accounts of a node.
type Node struct {
	memory *atomic.Int64
	clock  func() time.Time

	bytes        atomic.Int64
	queues       atomic.Int64
	disconnected atomic.Uint64

	mu      sync.Mutex
	holders map[*Account]struct{} // The accounts that have queues.
	large   *Account              // The last one that was found to be the largest, or nil.
}

// Init must be called before a client gets a queue. memory points to the client-memory setting, in bytes.
func (n *Node) Init(memory *atomic.Int64, clock func() time.Time) { n.memory, n.clock = memory, clock }

// Bytes returns the memory that is charged to all accounts.
func (n *Node) Bytes() int { return int(n.bytes.Load()) }

// BytesMax returns the memory that all accounts together may use.
func (n *Node) BytesMax() int64 { return n.memory.Load() / memoryShare }

// DisconnectCount returns how many clients were disconnected because they didn't read their messages.
func (n *Node) DisconnectCount() uint64 { return n.disconnected.Load() }

// Account counts the messages and the queues of one namespace.
type Account struct {
	node   *Node
	bytes  atomic.Int64 // The size of the messages. A message in several queues counts once.
	queues atomic.Int64
}

// Init must be called before the account is used.
func (a *Account) Init(node *Node) { a.node = node }

// Charge adds bytes, which may be negative, to the account and its node.
func (a *Account) Charge(bytes int) {
	a.bytes.Add(int64(bytes))
	a.node.bytes.Add(int64(bytes))
}

// QueueCount returns the number of open queues that count in the account.
func (a *Account) QueueCount() int { return int(a.queues.Load()) }

// adjustQueueCount counts a new queue if by is 1, and a removed queue if by is -1.
func (a *Account) adjustQueueCount(by int64) {
	n := a.node
	n.mu.Lock()
	defer n.mu.Unlock()
	n.queues.Add(by)
	if a.queues.Add(by) == 0 {
		delete(n.holders, a)
		n.large = nil
		return
	}
	if n.holders == nil {
		n.holders = make(map[*Account]struct{})
	}
	n.holders[a] = struct{}{}
}

func (a *Account) size() int { return int(a.bytes.Load()) }

// exceedsShare reports whether a queue of the given size in this account has more than its share of a full node. Unless the
// queue is growing, that is only true in the largest account.
func (a *Account) exceedsShare(queueBytes int64, growing bool) bool {
	n, limit := a.node, a.node.BytesMax()
	if n.bytes.Load() <= limit || queueBytes <= limit/max(1, n.queues.Load()) {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if a.size() <= int(limit)/max(1, len(n.holders)) {
		return false
	}
	if growing && n.bytes.Load() > overdraftFactor*limit {
		return true
	}
	if n.large == nil || n.large.size() <= a.size() {
		n.large, _ = fairshare.Largest(maps.Keys(n.holders), (*Account).size)
	}
	return n.large == a
}
