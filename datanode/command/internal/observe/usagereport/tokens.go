package usagereport

import (
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Tokens holds the last use and the number of connections of a namespace's tokens. Times are in Unix milliseconds. The
// zero value is ready for use. It is not safe for concurrent use.
type Tokens struct{ byID map[string]*tokenUse }

// tokenUse holds a token's last use and number of connections, and the values that were last reported.
type tokenUse struct {
	lastMS      int64
	connections uint32

	reportedMS          int64
	reportedConnections uint32
}

func (t *tokenUse) hasChanged() bool {
	return t.lastMS != t.reportedMS || t.connections != t.reportedConnections
}

// AddSession counts a session that uses a token, and was last active at lastMS. It ignores the empty ID.
func (ts *Tokens) AddSession(id string, lastMS int64) {
	if id == "" {
		return
	}
	if ts.byID == nil {
		ts.byID = make(map[string]*tokenUse)
	}
	t := ts.byID[id]
	if t == nil {
		t = new(tokenUse)
		ts.byID[id] = t
	}
	t.connections++
	t.lastMS = max(t.lastMS, lastMS)
}

// RemoveSession undoes AddSession, for a session that was last active at lastMS.
func (ts *Tokens) RemoveSession(id string, lastMS int64) {
	if t := ts.byID[id]; t != nil {
		t.connections--
		t.lastMS = max(t.lastMS, lastMS)
	}
}

// Touch records that a connected session was last active at lastMS.
func (ts *Tokens) Touch(id string, lastMS int64) {
	if t := ts.byID[id]; t != nil {
		t.lastMS = max(t.lastMS, lastMS)
	}
}

// appendTokenUsage appends the usage of a namespace's tokens to uses: of every token if all is set, and otherwise of those
// that have changed since the last report. complete is false if uses has reached limit. It also forgets deleted tokens.
func (n *Namespace) appendTokenUsage(v *tenant.View, uses []*atollpb.TokenUse, all bool, limit int) (_ []*atollpb.TokenUse, complete bool) {
	n.WithTokens(func(ts *Tokens) {
		for id, t := range ts.byID {
			switch {
			case t.connections == 0 && v.Token(id) == nil:
				delete(ts.byID, id)
				continue
			case !all && !t.hasChanged():
				continue
			case len(uses) >= limit:
				return
			}
			t.reportedMS, t.reportedConnections = t.lastMS, t.connections
			uses = append(uses, &atollpb.TokenUse{TokenId: id, LastUsedMs: t.lastMS, Connections: t.connections})
		}
		complete = true
	})
	return uses, complete
}
