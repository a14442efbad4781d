package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
)

// groupFree is part of an allowance that lets consumer groups grow even when the namespace's quota is exhausted.
// Without it, consumers couldn't read a queue in order to shrink it. A stream's allowance is groupFree bytes per group,
// plus the size of its entries. The last quarter of the allowance is reserved for new consumers, which may have to take
// over from failed ones.
const groupFree = 256

// groupQuota is the number of bytes that a call may add to a stream's consumers and to its pending lists.
type groupQuota struct{ consumers, pending int64 }

func (c *Ctx) remainingGroupQuota(s *datatype.Stream) groupQuota {
	if !c.Bounded {
		return groupQuota{math.MaxInt64, math.MaxInt64}
	}
	free := c.Client.Room()
	entries, groups := s.EntryAndGroupBytes()
	own := int64(entries + s.Groups*groupFree)
	return groupQuota{max(free, own-int64(groups)), max(free, own-own/4-int64(groups))}
}

// checkGroupQuota reports whether the quota allows the group to create the consumer, if it is new, and to add more
// pending entries. If not, it replies with an error. It must be called before anything is written.
func (c *Ctx) checkGroupQuota(s *datatype.Stream, g *datatype.Group, consumer []byte, more int64) bool {
	if !c.Bounded {
		return true
	}
	room, refusal := c.remainingGroupQuota(s), Error("")
	if _, ok := g.Consumer(consumer); !ok {
		refusal = c.Client.RefuseName(consumer)
		if refusal == "" && room.consumers < datatype.ConsumerBytes(consumer) {
			refusal = ErrLimitBytes
		}
	}
	if refusal == "" && g.Pending > 0 && more > max(room.pending/datatype.PendingBytes, 0) {
		refusal = ErrLimitBytes
	}
	if refusal == "" {
		return true
	}
	c.Limited++
	c.Fail(refusal)
	return false
}
