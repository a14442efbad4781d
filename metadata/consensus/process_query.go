package consensus

import (
	"context"
	"encoding/json"
	"io"
	"net"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/rpc"
)

// A process query is a Raft handshake with processQuery in place of the cluster id. The acceptor answers with the status
// handshakeAnswer and a processAnswer in JSON, and closes the connection. Unlike a gRPC call, a query is answered while the process
// is still opening its data node.
const (
	processQuery          = "?process"
	processAnswerBytesMax = 64 << 10

	// earlierRelease stands for the id of any process of an earlier release, which refuses a query as it does another cluster.
	earlierRelease = "earlier release"
)

// processAnswer describes the process that has accepted a connection.
type processAnswer struct {
	Cluster string            `json:"cluster_id"`
	Lineage string            `json:"metadata_history_id,omitempty"`
	Node    string            `json:"node_id"`
	Process string            `json:"process_id"`
	Voters  map[string]string `json:"voters,omitempty"` // Addresses by node id. Only a leader sends them.
}

// queryProcess asks the process at addr who it is. It fails unless that is the node id of this cluster. A node from before a restore
// doesn't count, because the restore has replaced it on purpose.
func (s *stream) queryProcess(ctx context.Context, id, addr string) (answer processAnswer, err error) {
	conn, err := s.connect(ctx, addr)
	if err != nil {
		return answer, err
	}
	defer conn.Close()
	if err := checkPin(conn, id); err != nil {
		return answer, err
	}
	status, err := sendHandshake(ctx, conn, processQuery)
	if err != nil {
		return answer, err
	}
	if status != handshakeAnswer {
		return s.identifyEarlierRelease(ctx, id, addr)
	}
	if err := json.NewDecoder(io.LimitReader(conn, processAnswerBytesMax)).Decode(&answer); err != nil {
		return answer, err
	}
	if answer.Cluster != s.clusterID() || answer.Node != id {
		return answer, ErrForeign
	}
	if s.isOtherLineage(answer.Lineage) {
		return answer, errRestored
	}
	return answer, nil
}

// identifyEarlierRelease makes an ordinary handshake, which fails if the process belongs to another cluster or predates a restore.
func (s *stream) identifyEarlierRelease(ctx context.Context, id, addr string) (processAnswer, error) {
	conn, err := s.dial(ctx, pin(raft.ServerID(id), raft.ServerAddress(addr)))
	if err != nil {
		return processAnswer{}, err
	}
	_ = conn.Close()
	return processAnswer{Process: earlierRelease}, nil
}

// answerProcessQuery returns io.EOF after it has answered, for which Raft closes the connection without logging an error.
func (s *stream) answerProcessQuery(conn net.Conn) error {
	answer, err := json.Marshal(processAnswer{Cluster: s.clusterID(), Lineage: s.lineageID(), Node: s.nodeID, Process: s.process, Voters: s.voters()})
	if err != nil {
		return err
	}
	if _, err := conn.Write(append([]byte{handshakeAnswer, rpc.WireVersion}, answer...)); err != nil {
		return err
	}
	return io.EOF
}
