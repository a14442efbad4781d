package bootstrap

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// This file has both ends of a bootstrap connection, which carries one request and one response.

const (
	messageBytesMax = 64 << 10
	requestsMax     = 64 // Requests that a node handles at once. Further connections are closed, and their peers retry.
)

// answer is the result of asking one peer.
type answer struct {
	addr string
	*atollpb.BootstrapResponse
	err error
}

// queryPeers asks all peers at once which cluster they belong to. The answers are in the order of the peers.
func (n *Node) queryPeers(ctx context.Context, wait time.Duration) []answer {
	ctx, cancel := context.WithTimeout(ctx, n.config.TimeoutScale.Scale(wait))
	defer cancel()
	answers := make([]answer, len(n.config.Peers))
	var wg sync.WaitGroup
	for i, addr := range n.config.Peers {
		wg.Go(func() { answers[i] = n.askPeer(ctx, addr, false) })
	}
	wg.Wait()
	return answers
}

// askPeer sends one request. Each call resolves the peer's name again.
func (n *Node) askPeer(ctx context.Context, addr string, invite bool) answer {
	c := n.config
	conn, err := c.Secret.Dial(ctx, addr)
	if err != nil {
		return answer{addr: addr, err: err}
	}
	defer conn.Close()
	defer interruptAtEnd(ctx, conn)()
	_, key := c.Identity.PublicKey()
	response := new(atollpb.BootstrapResponse)
	_, err = protodelim.MarshalTo(conn, &atollpb.BootstrapRequest{
		NodeId: c.NodeID, Roles: c.Roles, GroupId: c.Group, KeySha256: key[:], Authority: c.Identity.CACertificate(), Invite: invite,
	})
	if err == nil {
		err = read(conn, response)
	}
	if err == nil && response.GetError() != "" {
		err = errors.New(response.GetError())
	}
	if err != nil {
		return answer{addr: addr, err: err}
	}
	return answer{addr: addr, BootstrapResponse: response}
}

// Serve answers other nodes until l is closed. The connections of l must be authenticated with the cluster secret.
// Running requests end with ctx.
func (n *Node) Serve(ctx context.Context, l net.Listener) {
	var wg sync.WaitGroup
	defer wg.Wait()
	slots := make(chan struct{}, requestsMax)
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		select {
		case slots <- struct{}{}:
		default:
			_ = conn.Close()
			continue
		}
		wg.Go(func() {
			if err := n.serve(ctx, conn); err != nil {
				n.config.Log.Debug("a bootstrap request failed", "remote_addr", conn.RemoteAddr().String(), "err", err)
			}
			_ = conn.Close()
			<-slots
		})
	}
}

func (n *Node) serve(ctx context.Context, conn net.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, n.config.TimeoutScale.Scale(inviteWait))
	defer cancel()
	defer interruptAtEnd(ctx, conn)()
	request := new(atollpb.BootstrapRequest)
	if err := read(conn, request); err != nil {
		return err
	}
	response, err := n.buildResponse(ctx, request)
	if err != nil {
		response = &atollpb.BootstrapResponse{Error: strings.ToValidUTF8(err.Error(), "")}
	}
	_, err = protodelim.MarshalTo(conn, response)
	return err
}

func (n *Node) buildResponse(ctx context.Context, r *atollpb.BootstrapRequest) (*atollpb.BootstrapResponse, error) {
	meta := n.meta.Load()
	if meta == nil { // Until its directory is open, the node can't tell that it belongs to no cluster.
		return nil, errors.New("the node is still starting")
	}
	response := &atollpb.BootstrapResponse{
		NodeId: n.config.NodeID, ProcessId: n.processID, Expect: uint32(n.config.Expect), Peers: n.config.Peers,
		ClusterId: n.clusterID(), LockedOut: (*meta).LockedOut(r), Region: n.config.Region,
	}
	if r.GetInvite() {
		ctx, cancel := context.WithTimeout(ctx, n.config.TimeoutScale.Scale(askWait))
		defer cancel()
		token, err := (*meta).Invite(ctx, r)
		if err != nil {
			return nil, fmt.Errorf("invite node %q: %w", r.GetNodeId(), err)
		}
		response.JoinToken = token.String()
	}
	return response, nil
}

func read(conn net.Conn, m proto.Message) error {
	return protodelim.UnmarshalOptions{MaxSize: messageBytesMax}.UnmarshalFrom(bufio.NewReader(conn), m)
}

// interruptAtEnd makes the connection's reads and writes fail once ctx ends.
func interruptAtEnd(ctx context.Context, conn net.Conn) (stop func() bool) {
	return context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
}
