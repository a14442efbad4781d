package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
)

// groupFree is how many bytes each group of a stream may take in a full namespace, beside as many as the stream's entries: a queue gets
// smaller only by those who read it. The last quarter of that is for consumers that take over from others.
const groupFree = 256

// groupQuota is how many bytes a call may add to a stream's groups.
type groupQuota struct{ consumers, pending int64 }

func (c *Ctx) groupQuota(s *datatype.Stream) groupQuota {
	if !c.Bounded {
		return groupQuota{math.MaxInt64, math.MaxInt64}
	}
	free := c.Client.Room()
	entries, groups := s.Sizes()
	own := int64(entries + s.Groups*groupFree)
	return groupQuota{max(free, own-int64(groups)), max(free, own-own/4-int64(groups))}
}

// entries returns how many may become pending: one at least, since a group that has none could free nothing.
func (r groupQuota) entries() int64 { return max(1, r.pending/datatype.PendingBytes) }

// checkGroupQuota reports whether a group has a consumer, or may get it, and may have more entries pending, or answers with the error. It
// is asked before anything is written.
func (c *Ctx) checkGroupQuota(s *datatype.Stream, g *datatype.Group, consumer []byte, more int64) bool {
	if !c.Bounded {
		return true
	}
	room, refusal := c.groupQuota(s), Error("")
	if _, ok := g.Consumer(consumer); !ok {
		refusal = c.Client.RefuseName(consumer)
		if refusal == "" && room.consumers < datatype.ConsumerBytes(consumer) {
			refusal = ErrLimitBytes
		}
	}
	if refusal == "" && g.Pending > 0 && more > room.pending/datatype.PendingBytes {
		refusal = ErrLimitBytes
	}
	if refusal == "" {
		return true
	}
	c.Limited++
	c.Fail(refusal)
	return false
}
