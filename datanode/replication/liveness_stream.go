package replication

import (
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

// livenessEvery is the longest pause between two messages of the liveness stream.
const livenessEvery = time.Second

// ServeLiveness serves the liveness stream, on which this node sends its state to the metadata leader. It sends the state at
// once, then every livenessEvery, and whenever the node fences an epoch, follows a new primary or begins to shut down.
// The stream breaks when the process dies, so the metadata leader notices a crash quickly. Nothing here may wait for the disk.
func (m *Member) ServeLiveness(r *atollpb.AttendRequest, stream grpc.ServerStreamingServer[atollpb.AttendResponse]) error {
	if err := m.checkRecipient(r.GetClusterId(), r.GetToNodeId(), r.GetGroupId()); err != nil {
		return err
	}
	beat := time.NewTicker(livenessEvery)
	defer beat.Stop()
	for {
		self, vote, _, promised := m.votes.state()
		a := &atollpb.AttendResponse{Member: self.Proto(), Obeys: vote.Promised, Stopping: m.stopping.Err() != nil, Unfit: m.unfitReason()}
		if s := m.current.Load(); s != nil {
			end := s.Log().EpochSummary().End()
			a.Written = &atollpb.Position{HistoryId: end.History, Epoch: end.Epoch, Index: end.Index}
		}
		m.addHealth(a)
		if err := stream.Send(a); err != nil {
			return err
		}
		stopping := m.stopping.Done()
		if a.Stopping {
			stopping = nil // It has been reported, and can't change again.
		}
		select {
		case <-stream.Context().Done():
			return stream.Context().Err()
		case <-promised:
		case <-stopping:
		case <-beat.C:
		}
	}
}

// addHealth adds the facts to a heartbeat by which the metadata leader judges whether the group works.
func (m *Member) addHealth(a *atollpb.AttendResponse) {
	a.Restarted = m.votes.sinceStart().CaughtUp == 0
	a.DiskWaitMs = m.diskSlowFor().Milliseconds()
	a.Stalled = m.hangsOrCrawls()
	a.SlowFsync = m.diskHealth.slowFsync.Load()
	a.Trailing = m.trailingMembers()
	if s := m.current.Load(); s != nil {
		a.DiskFull = s.DiskFull()
		a.DiskNearlyFull = s.DiskOutlook().NearlyFull
	}
	if state := m.cutOff.Load(); state != nil {
		a.CutOffEpoch = state.epoch
		a.Reaches = state.reaches
	}
	if history := m.witnessOf.Load(); history != nil {
		a.WitnessOf = *history
	}
}

// unfitReason returns the reason why this node should not be the primary, or "" if there is none.
func (m *Member) unfitReason() string {
	s := m.current.Load()
	switch {
	case s == nil:
		return "it has no data yet"
	case m.hangsOrCrawls():
		return "its disk hangs or crawls"
	case s.CheckFilesPresent() != nil:
		return "its data directory was removed or replaced"
	case s.FirstCorruption() != nil:
		return "it holds damaged data"
	case s.DiskFull() && s.DiskOutlook().RefusesAll:
		return "its disk is full"
	}
	return ""
}
