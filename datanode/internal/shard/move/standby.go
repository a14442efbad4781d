package move

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ArrivalsServer implements atollpb.ArrivalsServer, on primaries and replicas.
type ArrivalsServer struct {
	atollpb.UnimplementedArrivalsServer
	Worker *Worker
}

// Confirm returns those of the requested copies that this node has on its disk.
func (s ArrivalsServer) Confirm(_ context.Context, r *atollpb.ArrivalsRequest) (*atollpb.ArrivalsResponse, error) {
	cfg := s.Worker.cfg
	if err := recipient.Of(r).Check(cfg.ClusterID(), cfg.NodeID); err != nil {
		return nil, err
	}
	response := &atollpb.ArrivalsResponse{}
	rows := cfg.Store()
	if rows == nil {
		return response, nil
	}
	for _, arrival := range r.Arrivals {
		if rows.CopyState(arrival.Shard).HasArrived(arrival.PlacedBy) {
			response.Arrivals = append(response.Arrivals, arrival)
		}
	}
	if len(response.Arrivals) == 0 {
		return response, nil
	}
	if err := rows.SyncLog(); err != nil {
		return nil, status.Errorf(codes.Unavailable, "sync the log: %v", err)
	}
	return response, nil
}

// CopiesAtLogEnd returns the copies that a store will have once it has applied its whole log, as a new primary does. They are sorted by shard,
// and have no numbers of keys.
func CopiesAtLogEnd(s *store.Store) ([]*atollpb.CopyReport, error) {
	next := s.Applied().Index + 1 // Read before the copies, so that no entry is missed that is applied meanwhile.
	copies := map[uint64]placement.Copy{}
	for _, id := range s.MovedNamespaces() {
		copies[id] = s.CopyState(id)
	}
	if err := replayCopies(s.Log(), next, copies); err != nil {
		return nil, fmt.Errorf("read the log from entry %d: %w", next, err)
	}
	var reports []*atollpb.CopyReport
	for _, id := range slices.Sorted(maps.Keys(copies)) {
		reports = append(reports, copies[id].Report(placement.ShardID(id), 0))
	}
	return reports, nil
}

// replayCopies updates copies with the entries from an index on.
func replayCopies(log *replog.Log, index uint64, copies map[uint64]placement.Copy) error {
	reader, err := log.NewReader(index)
	if err != nil {
		return err
	}
	for last := log.State().Last; index <= last; index++ {
		body, err := reader.Next()
		if err != nil {
			return err
		}
		var entry replog.Entry
		if err := entry.Decode(body); err != nil {
			return err
		}
		c, isSet, err := store.CopySetBy(&entry)
		if err != nil {
			return err
		}
		if isSet {
			copies[entry.Subject] = c
		}
	}
	return nil
}
