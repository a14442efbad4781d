package raftfsm

import (
	"unicode/utf8"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// The reasons for rejecting a connection or call from another node, as they appear in the audit log.
const (
	RefusedUnknown   = "join-token-unknown" // wrong, revoked, or expired long ago
	RefusedExpired   = "join-token-expired"
	RefusedUsed      = "join-token-used"
	RefusedOtherNode = "join-token-of-another-node"
	RefusedOtherRole = "join-token-of-another-role"
	RefusedIDTaken   = "node-id-taken"
	RefusedMalformed = "malformed-request"
	RefusedClock     = "clock-differs"
	RefusedForeign   = "certificate-foreign" // not issued by this cluster
	RefusedData      = "data-foreign"        // its data directory is another cluster's
	RefusedEnded     = "certificate-ended"   // expired or not yet valid
	// The peer rejected this cluster's certificate: its join token is for another cluster, or a clock is wrong.
	RefusedByPeer      = "certificate-not-taken"
	RefusedNode        = "node-removed"     // the node was removed, or replaced by another with its id
	RefusedCall        = "call-not-allowed" // The caller's role may not make the call, or the caller claimed another node's id.
	refusalReasonsMax  = 16
	refusalTextMax     = 64 // bytes
	refusalRoleTextMax = 16 // bytes
)

// withReason sets the reason that the audit log records for the error.
func (e *Error) withReason(reason string) *Error {
	e.Reason = reason
	return e
}

// Refusal counts the connections and calls that were rejected for one reason, and describes the most recent rejection.
type Refusal struct {
	Reason  string
	Count   uint64
	NodeID  string // the id that the peer claimed, if any
	Role    string
	Source  string // network address
	SinceMs int64  // time of the first rejection, in Unix milliseconds
}

// RecordRefusals adds an audit record about the connections and calls that a metadata node has rejected. It changes
// nothing else. Unauthenticated peers can trigger this command, so the proposer must rate-limit it.
type RecordRefusals struct {
	Refusals []Refusal
}

func (c *RecordRefusals) encodeOrDecode(f *fields) {
	list(f, &c.Refusals, func(r *Refusal) {
		f.str(&r.Reason)
		f.u64(&r.Count)
		f.str(&r.NodeID)
		f.str(&r.Role)
		f.str(&r.Source)
		f.i64(&r.SinceMs)
	})
}

func (c *RecordRefusals) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	if len(c.Refusals) == 0 || len(c.Refusals) > refusalReasonsMax {
		return Result{}, refuse(CodeInvalid, "refusals", "refusals must have 1 to %d elements", refusalReasonsMax)
	}
	for _, r := range c.Refusals {
		if err := validateID("reason", r.Reason); err != nil {
			return Result{}, err
		}
		for _, text := range []struct {
			s        string
			bytesMax int
		}{{r.NodeID, refusalTextMax}, {r.Role, refusalRoleTextMax}, {r.Source, refusalTextMax}} {
			if len(text.s) > text.bytesMax || !utf8.ValidString(text.s) {
				return Result{}, refuse(CodeInvalid, "refusals", "a text field of a refusal is longer than %d bytes, or is not valid UTF-8", text.bytesMax)
			}
		}
		t.auditChange("refusal", r.Reason, nil, &atollpb.Refusal{Count: r.Count, NodeId: r.NodeID, Role: r.Role, Source: r.Source, SinceMs: r.SinceMs})
	}
	return t.result(), nil
}

// flushesMax limits the namespaces in one RecordFlushes, so that all their fields fit in one audit record.
const flushesMax = 12

// Flushes counts how often clients of a data node have emptied a namespace, and identifies the last such client.
type Flushes struct {
	NamespaceID uint64
	Count       uint64
	TokenID     string // empty for a client that used the default namespace without a token
	Source      string // network address
	SinceMs     int64  // time of the first flush, in Unix milliseconds
}

// RecordFlushes adds an audit record about the clients that have run FLUSHALL or FLUSHDB. It changes nothing else.
// Tenants can trigger this command, so the proposer must rate-limit it.
type RecordFlushes struct {
	Flushes []Flushes
}

func (c *RecordFlushes) encodeOrDecode(f *fields) {
	list(f, &c.Flushes, func(n *Flushes) {
		f.u64(&n.NamespaceID)
		f.u64(&n.Count)
		f.str(&n.TokenID)
		f.str(&n.Source)
		f.i64(&n.SinceMs)
	})
}

func (c *RecordFlushes) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	if len(c.Flushes) == 0 || len(c.Flushes) > flushesMax {
		return Result{}, refuse(CodeInvalid, "flushes", "flushes must have 1 to %d elements", flushesMax)
	}
	for _, n := range c.Flushes {
		if len(n.TokenID) > refusalTextMax || len(n.Source) > AddrBytesMax || !utf8.ValidString(n.TokenID+n.Source) {
			return Result{}, refuse(CodeInvalid, "flushes", "a text field of a flush is too long, or is not valid UTF-8")
		}
		t.auditChange("namespace", number(n.NamespaceID), nil, &atollpb.Flushes{Count: n.Count, TokenId: n.TokenID, Source: n.Source, SinceMs: n.SinceMs})
	}
	return t.result(), nil
}

// WrittenBackMax limits the namespaces in one RecordWrittenBack, so that all their fields fit in one audit record.
const WrittenBackMax = 12

// WrittenBack counts the keys of one namespace that an operator recovered after a failover had lost them.
type WrittenBack struct {
	NamespaceID uint64
	Keys        uint64
}

// RecordWrittenBack records in the audit log that an operator has written lost writes back to the primary. Lost writes
// are data that only one data node had after a failover. The command changes nothing else.
type RecordWrittenBack struct {
	NodeID     string // the node that held the lost writes
	Namespaces []WrittenBack
}

func (c *RecordWrittenBack) encodeOrDecode(f *fields) {
	f.str(&c.NodeID)
	list(f, &c.Namespaces, func(n *WrittenBack) {
		f.u64(&n.NamespaceID)
		f.u64(&n.Keys)
	})
}

func (c *RecordWrittenBack) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	if err := validateID("node_id", c.NodeID); err != nil {
		return Result{}, err
	}
	if len(c.Namespaces) == 0 || len(c.Namespaces) > WrittenBackMax {
		return Result{}, refuse(CodeInvalid, "namespaces", "namespaces must have 1 to %d elements", WrittenBackMax)
	}
	for _, n := range c.Namespaces {
		t.auditChange("namespace", number(n.NamespaceID), nil, &atollpb.WrittenBack{Count: n.Keys, NodeId: c.NodeID})
	}
	return t.result(), nil
}

// accessBytesMax limits the description in a RecordAccess.
const accessBytesMax = 64

// RecordAccess records in the audit log that an admin is about to see or change the data of a namespace. The command
// changes nothing else.
type RecordAccess struct {
	NamespaceID uint64
	What        string // such as "read keys"; 1 to 64 bytes of UTF-8, and never a key or a value
}

func (c *RecordAccess) encodeOrDecode(f *fields) {
	f.u64(&c.NamespaceID)
	f.str(&c.What)
}

func (*RecordAccess) action() string { return "access-data" }

func (c *RecordAccess) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	if c.What == "" || len(c.What) > accessBytesMax || !utf8.ValidString(c.What) {
		return Result{}, refuse(CodeInvalid, "what", "the description of an access must be 1 to %d bytes of UTF-8", accessBytesMax)
	}
	t.auditChange("namespace", number(c.NamespaceID), nil, &atollpb.DataAccess{Access: c.What})
	return t.result(), nil
}
