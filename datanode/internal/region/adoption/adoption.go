// Package adoption takes a data node from its view to that of a promoted lineage. Package failback describes the steps.
package adoption

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/datanode/internal/recovery/viewtrust"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/failback"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/outage"
)

const (
	retryEvery    = 500 * time.Millisecond
	reportTimeout = time.Minute
)

var (
	errNotReported = errors.New("a promotion has abandoned this node's metadata, and the new metadata may still lack its revocations")
	errGroupLost   = errors.New("the promotion of another region has lost this node's group")
)

// Config is what an Adopter needs of its node.
type Config struct {
	Identity *membership.Identity
	Views    *tenant.Views
	Trust    *viewtrust.Monitor
	GroupID  func() uint32
	Conn     func(addr string) (grpc.ClientConnInterface, error)
	Log      *slog.Logger
}

// Adopter stores that a node has met a promoted lineage, and keeps it from installing that lineage too early.
type Adopter struct {
	cfg Config

	storeDue  chan struct{}
	reportDue chan struct{}
	failed    chan error // Receives the reason why the node can never adopt the lineage.
	receipt   atomic.Pointer[receipt]
}

// receipt is the service's answer to the report of a view. It isn't stored, because a report can be repeated.
type receipt struct {
	viewRevision uint64
	answer       *atollpb.ReportBranchResponse
}

// covers reports whether next has the revocations of old. r may be nil.
func (r *receipt) covers(old, next *lineage.Claim) bool {
	return r.isFor(old, next) && next.Revision >= r.answer.Revision
}

// isFor reports whether old was reported to the lineage of next. r may be nil.
func (r *receipt) isFor(old, next *lineage.Claim) bool {
	return r != nil && r.viewRevision == old.Revision && r.answer.HistoryId == next.HistoryId
}

// Open stops the node if an earlier process has met a promoted lineage. It must be called before the node serves or installs a view.
func Open(c Config) (*Adopter, error) {
	a := &Adopter{cfg: c, storeDue: make(chan struct{}, 1), reportDue: make(chan struct{}, 1), failed: make(chan error, 1)}
	c.Trust.OnSuccessor = func() {
		offer(a.storeDue, struct{}{})
		offer(a.reportDue, struct{}{})
	}
	c.Views.GuardHistory(a.checkInstall)
	stored, err := c.Identity.Successor()
	if err != nil {
		return nil, err
	}
	a.observe(stored)
	return a, nil
}

// offer sends a value unless the channel is full.
func offer[T any](ch chan<- T, value T) {
	select {
	case ch <- value:
	default:
	}
}

// observe takes a claim that needs no check of its plausibility: a stored one, or that of a view from the metadata service.
func (a *Adopter) observe(claim *lineage.Claim) {
	own := a.cfg.Trust.Claim()
	if lineage.Promoted(claim, own) {
		claim.Voter = true
		a.cfg.Trust.Observe(claim, lineage.Compare(own, claim))
	}
}

// checkInstall returns an error unless next may replace old, which has another lineage.
func (a *Adopter) checkInstall(old, next *tenant.View) error {
	if !failback.HasLostChanges(next.Claim(), old.Claim()) {
		return nil
	}
	a.observe(next.Claim()) // A stream that was already open has carried no new claim.
	if !a.receipt.Load().covers(old.Claim(), next.Claim()) {
		return errNotReported
	}
	// The node keeps its view, because no other names its rows.
	group := old.Group(a.cfg.GroupID())
	if failback.WasAbandoned(next.Cluster(), group.GetCreatedRevision()) {
		err := fmt.Errorf("%w: group %d was created after the regions had lost contact: keep the data directory, which has that group's writes, "+
			"and start the node on an empty one", errGroupLost, group.Id)
		offer(a.failed, err)
		return err
	}
	return nil
}

// AwaitFailure returns an error once it is certain that the promoted lineage has no place for this node, or nil when ctx ends.
func (a *Adopter) AwaitFailure(ctx context.Context) error {
	select {
	case err := <-a.failed:
		return errors.Join(err, a.storeSuccessor())
	case <-ctx.Done():
		return nil
	}
}

// Run works until ctx ends. The two tasks are separate, because a report can wait for a broken link.
func (a *Adopter) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	tasks.Go(func() { a.repeat(ctx, a.storeDue, a.storeSuccessor) })
	tasks.Go(func() { a.repeat(ctx, a.reportDue, func() error { return a.report(ctx) }) })
	tasks.Wait()
}

// repeat calls step whenever it is due, and periodically until the node has adopted the lineage.
func (a *Adopter) repeat(ctx context.Context, due <-chan struct{}, step func() error) {
	var failures outage.Teller
	for {
		stopped := a.cfg.Trust.Successor() != nil
		err := step()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			if tell, times := failures.RecordFailure(time.Now(), err.Error()); tell {
				a.cfg.Log.Warn("can't follow the promoted region yet; retrying", "err", err, "times", times)
			}
		}
		var again <-chan time.Time
		if stopped || err != nil {
			again = time.After(retryEvery)
		}
		select {
		case <-due:
		case <-again:
		case <-ctx.Done():
		}
	}
}

func (a *Adopter) storeSuccessor() error {
	return a.cfg.Identity.RecordSuccessor(a.cfg.Trust.Successor())
}

// report sends the view to the promoted lineage, unless that has it already.
func (a *Adopter) report(ctx context.Context) error {
	successor := a.cfg.Trust.Successor()
	view := a.cfg.Views.Current()
	if !failback.HasLostChanges(successor, view.Claim()) || a.receipt.Load().isFor(view.Claim(), successor) {
		return nil
	}
	var failures error
	for _, addr := range successor.MetadataAddrs {
		answer, err := a.reportTo(ctx, addr, view)
		if err == nil {
			a.receipt.Store(&receipt{viewRevision: view.Revision(), answer: answer})
			a.cfg.Log.Info("reported the metadata that a promotion has abandoned", "revision", view.Revision(), "addr", addr)
			return nil
		}
		failures = errors.Join(failures, fmt.Errorf("report this node's metadata to %s: %w", addr, err))
	}
	return failures
}

func (a *Adopter) reportTo(ctx context.Context, addr string, view *tenant.View) (*atollpb.ReportBranchResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	conn, err := a.cfg.Conn(addr)
	if err != nil {
		return nil, err
	}
	stream, err := atollpb.NewMetadataFailbackClient(conn).ReportBranch(ctx)
	if err != nil {
		return nil, err
	}
	for frame := range view.FullChange().Frames() {
		err := stream.Send(&atollpb.ReportBranchRequest{NodeId: a.cfg.Identity.NodeID(), Frame: frame})
		if errors.Is(err, io.EOF) { // The service has answered early.
			break
		}
		if err != nil {
			return nil, err
		}
	}
	return stream.CloseAndRecv()
}
