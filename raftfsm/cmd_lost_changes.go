package raftfsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
)

const (
	// LostChangesMax bounds the descriptions of lost changes in the cluster's record.
	LostChangesMax = 200
	// reportedMax bounds the abandoned branches that are remembered. One that is forgotten is merely compared again.
	reportedMax = 8
)

// TokenEnd says how an abandoned branch of the metadata has ended a token.
type TokenEnd struct {
	ID        string
	ExpiresMs int64 // Unix milliseconds, which may be in the past; 0: it was revoked
}

// RepeatRevocations revokes or shortens the tokens whose ends a promotion has lost. It skips those that are gone, and extends none.
// Unlike RevokeToken it takes the last admin token too, which may have leaked. A metadata node can issue another.
type RepeatRevocations struct {
	Tokens []TokenEnd
}

func (c *RepeatRevocations) encodeOrDecode(f *fields) {
	list(f, &c.Tokens, func(end *TokenEnd) {
		f.str(&end.ID)
		f.i64(&end.ExpiresMs)
	})
}

func (c *RepeatRevocations) apply(t *txn) (Result, *Error) {
	for _, end := range c.Tokens {
		token := t.Token(end.ID)
		switch {
		case token == nil:
		case end.ExpiresMs == 0:
			t.removeToken(token)
		case token.ExpiresMs == 0 || end.ExpiresMs < token.ExpiresMs:
			token = clone(token)
			token.ExpiresMs = end.ExpiresMs
			t.putToken(token)
		}
	}
	return t.result(), nil
}

// RecordLostChanges adds to the list of changes that a promotion has lost. It skips those that are listed already.
type RecordLostChanges struct {
	Changes  []string
	Reported *atollpb.HistoryClaim // A state of which all revocations have been repeated, or nil.
}

func (c *RecordLostChanges) encodeOrDecode(f *fields) {
	list(f, &c.Changes, f.str)
	f.claim(&c.Reported)
}

func (c *RecordLostChanges) apply(t *txn) (Result, *Error) {
	return t.updateLostChanges(func(lost *atollpb.LostChanges) {
		for _, change := range c.Changes {
			switch {
			case slices.Contains(lost.Changes, cut(change)):
			case len(lost.Changes) < LostChangesMax:
				lost.Changes = append(lost.Changes, cut(change))
			default:
				lost.Incomplete = true
			}
		}
		covers := func(known *lineage.Claim) bool { return lineage.Contains(known, c.Reported) }
		if c.Reported != nil && !slices.ContainsFunc(lost.Reported, covers) {
			lost.Reported = newest(append(lost.Reported, c.Reported), reportedMax)
		}
	}), nil
}

// DismissLostChanges removes changes from that list. It names them, so that one which arrives meanwhile stays.
type DismissLostChanges struct {
	Changes []string
}

func (c *DismissLostChanges) encodeOrDecode(f *fields) { list(f, &c.Changes, f.str) }

func (c *DismissLostChanges) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	t.details = append(t.details, audit.FieldChange{Record: "cluster", ID: t.Cluster().ClusterId, Field: "dismissed", After: number(uint64(len(c.Changes)))})
	return t.updateLostChanges(func(lost *atollpb.LostChanges) {
		lost.Changes = slices.DeleteFunc(lost.Changes, func(change string) bool { return slices.Contains(c.Changes, change) })
		if len(lost.Changes) == 0 {
			lost.Incomplete = false
		}
	}), nil
}

// updateLostChanges stores what update changes. A cluster without regions has had no promotion, and stays as it is.
func (t *txn) updateLostChanges(update func(*atollpb.LostChanges)) Result {
	if t.Cluster().GetRegions() == nil {
		return t.result()
	}
	cluster := clone(t.Cluster())
	if cluster.Regions.LostChanges == nil {
		cluster.Regions.LostChanges = &atollpb.LostChanges{}
	}
	before := clone(cluster.Regions.LostChanges)
	update(cluster.Regions.LostChanges)
	if !proto.Equal(before, cluster.Regions.LostChanges) {
		t.putCluster(cluster)
	}
	return t.result()
}
