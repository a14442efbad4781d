package machine_test

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/atolldb/atoll/internal/host/machine"
)

// nameServer answers every name with the loopback address, but only once it knows the name. It drops earlier queries, as Docker's does.
type nameServer struct {
	knows   atomic.Bool
	dropped chan struct{}
	ended   chan struct{}
	running sync.WaitGroup
}

// dial is a net.Resolver's Dial. A dropped query waits until the test ends, whatever the timeouts of this machine's resolver are.
func (s *nameServer) dial(context.Context, string, string) (net.Conn, error) {
	if !s.knows.Load() {
		select {
		case s.dropped <- struct{}{}:
		default:
		}
		<-s.ended
		return nil, io.EOF
	}
	client, server := net.Pipe()
	s.running.Go(func() {
		defer server.Close()
		_ = answerQuery(server) // The dial fails without an answer.
	})
	return client, nil
}

func answerQuery(conn net.Conn) error {
	var length uint16
	if err := binary.Read(conn, binary.BigEndian, &length); err != nil {
		return err
	}
	query := make([]byte, length)
	if _, err := io.ReadFull(conn, query); err != nil {
		return err
	}
	var message dnsmessage.Message
	if err := message.Unpack(query); err != nil {
		return err
	}
	message.Response = true
	message.Authoritative = true
	if question := message.Questions[0]; question.Type == dnsmessage.TypeA {
		header := dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class}
		message.Answers = []dnsmessage.Resource{{Header: header, Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}}}}
	}
	answer, err := message.Pack()
	if err != nil {
		return err
	}
	_, err = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
	return err
}

// A node that has come back must be reachable at once, although a lookup from the time of its absence is still unanswered.
func TestDialIgnoresEarlierLookups(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	_, port, err := net.SplitHostPort(listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	addr := net.JoinHostPort("data-4.test.", port)

	names := &nameServer{dropped: make(chan struct{}, 1), ended: make(chan struct{})}
	original := net.DefaultResolver
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: names.dial}
	defer func() { net.DefaultResolver = original }()
	defer names.running.Wait()
	defer close(names.ended)

	var m machine.Machine
	names.running.Go(func() {
		if conn, err := m.Dial(t.Context(), "tcp", addr); err == nil {
			_ = conn.Close()
		}
	})
	<-names.dropped
	names.knows.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	conn, err := m.Dial(ctx, "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
}
