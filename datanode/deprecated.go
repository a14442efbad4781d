package datanode

import (
	"cmp"
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// FetchBackup is Fetch.Run, with FetchResult.Broken as an error.
//
// Deprecated: Use Fetch, which also returns the point in time that was reached, and what is missing.
func FetchBackup(ctx context.Context, c BackupConfig, place, name, dir string, at time.Time) (FetchedBackup, error) {
	got, err := (&Fetch{Config: c, Place: place, Name: name, At: at}).Run(ctx, dir)
	return got.FetchedBackup, cmp.Or(err, got.Broken)
}

// SyncLog fsyncs the whole log.
//
// Deprecated: Use Settled.
func (n *Node) SyncLog() error {
	s := n.member.Store()
	if s == nil {
		return command.ErrLoading
	}
	return s.SyncLog()
}

// Deprecated: Use PrepareShutdown.
func (n *Node) Leave(ctx context.Context) error { return n.PrepareShutdown(ctx) }

// Deprecated: Use MissingNamespaceRecords.
func (s *Save) Adopted() (list []*atollpb.Namespace) { return s.MissingNamespaceRecords() }

// Deprecated: Use IDUpperBound.
func (s *Save) Floor() uint64 { return s.IDUpperBound() }

// Deprecated: Use HistoryID.
func (s *Save) History() string { return s.HistoryID() }

// Deprecated: Use UnservedNamespaces.
func (s *Save) Unserved() (list []Unserved) { return s.UnservedNamespaces() }

// Deprecated: Use CheckEnrolled.
func (n *Node) Enrolled(ctx context.Context, p mtls.Peer) error { return n.CheckEnrolled(ctx, p) }

// Deprecated: Use HasOtherNodeAt.
func (n *Node) OtherNodeAt(addr string) bool { return n.HasOtherNodeAt(addr) }
