package scriptsync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/scriptcopy"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// answerTimeout limits the wait for each message of another node. Config.TimeoutScale multiplies it.
	answerTimeout = 3 * time.Second
	// frameBytesMax has room for the longest script and its timestamp.
	frameBytesMax = script.SourceMax + 1<<10
)

// errCacheGone means that the cache which a session has used doesn't exist any more, as after a restart.
var errCacheGone = errors.New("the node no longer has the scripts")

func isUnreachable(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.Canceled
}

// dial returns a client for a node, and a request that is addressed to it.
func (s *Syncer) dial(nodeID string) (atollpb.ScriptsClient, *atollpb.ScriptsRequest, error) {
	v := s.cfg.Views.Current()
	node := v.Node(nodeID)
	if node == nil {
		return nil, nil, errors.New("the node is no longer in the cluster")
	}
	conn, err := s.cfg.Conn(node.GetClusterAddr())
	if err != nil {
		return nil, nil, err
	}
	request := &atollpb.ScriptsRequest{ClusterId: v.Cluster().GetClusterId(), ToNodeId: nodeID, WireVersion: rpc.WireVersion}
	return atollpb.NewScriptsClient(conn), request, nil
}

// queueAll queues a transfer for each of this group's namespaces of which a node has scripts.
func (s *Syncer) queueAll(ctx context.Context, all order) error {
	client, request, err := s.dial(all.node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TimeoutScale.Scale(answerTimeout))
	defer cancel()
	request.Revision = all.revision
	list, err := client.List(ctx, request)
	if err != nil {
		return fmt.Errorf("list the namespaces with scripts: %w", err)
	}
	v, group := s.cfg.Views.Current(), s.cfg.GroupID()
	isLocal := func(shard placement.Shard) bool { return shard.Owner() == group }
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range list.GetNamespaceIds() {
		if ns := v.Namespace(id); exists(ns) && slices.ContainsFunc(ns.ActiveShards(), isLocal) {
			s.enqueue(order{namespace: id, node: all.node, revision: all.revision})
		}
	}
	return nil
}

// fetch merges a node's cache of one namespace into this node's, and returns the version that it has merged.
func (s *Syncer) fetch(ctx context.Context, wanted order) (merged scriptcopy.Version, err error) {
	known := s.receiptOf(wanted.namespace, wanted.node).merged
	forSession := wanted.revision == 0
	if forSession && known.Includes(wanted.version) {
		return known, nil
	}
	client, request, err := s.dial(wanted.node)
	if err != nil {
		return merged, err
	}
	request.Revision = wanted.revision
	request.NamespaceId = wanted.namespace
	request.KnownCreated = known.Created
	request.KnownChanged = known.Changed

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := s.cfg.TimeoutScale.Scale(answerTimeout)
	silence := time.AfterFunc(timeout, cancel)
	defer silence.Stop()
	// The connection may still be backing off from a restart of the node.
	stream, err := client.Fetch(ctx, request, grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(frameBytesMax))
	if err != nil {
		return merged, fmt.Errorf("reach the node: %w", err)
	}
	merged, err = s.merge(wanted.namespace, func() (*atollpb.ScriptsFrame, error) {
		silence.Reset(timeout)
		defer silence.Stop()
		return stream.Recv()
	})
	if err == nil && forSession && !merged.Includes(wanted.version) {
		return merged, errCacheGone
	}
	return merged, err
}

// merge reads the frames of a cache, and adds them to the namespace's. After an error the version is zero.
func (s *Syncer) merge(namespace uint64, receive func() (*atollpb.ScriptsFrame, error)) (scriptcopy.Version, error) {
	header, err := receive()
	if err != nil {
		return scriptcopy.Version{}, fmt.Errorf("receive scripts: %w", err)
	}
	if header.Created == 0 || !exists(s.cfg.Views.Current().Namespace(namespace)) {
		return scriptcopy.Version{}, nil
	}
	cache, release := s.caches.Open(namespace)
	defer release()
	cache.ImportFlush(header.Flushed)
	for {
		frame, err := receive()
		if errors.Is(err, io.EOF) {
			return scriptcopy.Version{Created: header.Created, Changed: header.Changed}, nil
		}
		if err == nil {
			err = cache.Import(scriptcopy.Script{Source: frame.Source, Loaded: frame.Loaded, Pinned: frame.Pinned})
		}
		if err != nil {
			return scriptcopy.Version{}, fmt.Errorf("receive scripts: %w", err)
		}
	}
}
