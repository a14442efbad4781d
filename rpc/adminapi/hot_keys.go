package adminapi

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// The bounds of the time for which a request counts hot keys.
const (
	HotKeysDurationMin = 100 * time.Millisecond
	HotKeysDurationMax = 30 * time.Second
)

// HotKeys are the keys that a namespace's commands have named most often during one request, in all databases.
type HotKeys struct {
	Keys          []HotKey      `json:"keys" doc:"the most used first"`
	DurationMs    int64         `json:"duration_ms" doc:"how long the data nodes have counted"`
	Total         uint64        `json:"total" doc:"number of reads and writes of all keys, listed or not"`
	UndercountMax uint64        `json:"undercount_max,omitempty" doc:"so many different keys were used that a key may have had up to this many more uses than were counted; absent if the counts are exact"`
	Missing       []MissingNode `json:"missing,omitempty" doc:"the data nodes whose commands are not included"`
	Restricted    bool          `json:"restricted,omitempty" doc:"the token's rules allow reading only some keys or databases; the others are left out, and total is 0"`
}

// HotKey counts the uses of one key, which need not exist.
type HotKey struct {
	DB       uint32 `json:"db"`
	Name     Text   `json:"name"`
	Checksum uint32 `json:"checksum,omitempty" doc:"CRC-32 of the whole name, which tells truncated names apart; absent for other names"`
	Reads    uint64 `json:"reads"`
	Writes   uint64 `json:"writes"`
}

// Uses returns the number of reads and writes.
func (k HotKey) Uses() uint64 { return k.Reads + k.Writes }

// Compare orders keys as HotKeys lists them.
func (k HotKey) Compare(other HotKey) int {
	return cmp.Or(cmp.Compare(other.Uses(), k.Uses()), cmp.Compare(k.DB, other.DB), strings.Compare(k.Name.Text, other.Name.Text))
}

// MissingNode is a data node that has not contributed to a result.
type MissingNode struct {
	Node   string `json:"node,omitempty" doc:"absent for a tenant, who gets each reason once"`
	Reason string `json:"reason" example:"is down or not answering"`
}

// PerSecond converts a number of uses to a rate.
func (h HotKeys) PerSecond(uses uint64) float64 {
	return float64(uses) * 1000 / float64(max(h.DurationMs, 1))
}

// Warning describes the missing nodes, or returns "" if there are none.
func (h HotKeys) Warning() string {
	var reasons []string
	for _, missing := range h.Missing {
		node := "a data node"
		if missing.Node != "" {
			node = "node " + missing.Node
		}
		reasons = append(reasons, node+" "+missing.Reason)
	}
	return strings.Join(reasons, "; ")
}

// HotKeys counts the uses of a namespace's keys for the given time, and then returns the most used.
func (c *Client) HotKeys(ctx context.Context, name string, duration time.Duration) (HotKeys, error) {
	path := namespace(name).withSuffix("/keys/hot?duration_ms=" + strconv.FormatInt(duration.Milliseconds(), 10))
	return call[HotKeys](ctx, c, http.MethodGet, path, nil)
}
