package nonblock

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"

	"github.com/atolldb/atoll/internal/host/machine"
)

// wrapped hides a socket, as a listener that counts its connections does.
type wrapped struct{ net.Conn }

func (w wrapped) NetConn() net.Conn { return w.Conn }

func socketPair(t *testing.T) (near *Conn, far net.Conn) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	dialed, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err = listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = dialed.Close()
		_ = far.Close()
	})
	near = Wrap(machine.Machine{}.Sockets(), wrapped{dialed})
	near.StopBlocking()
	return near, far
}

// The peer reads nothing until the socket is full. Further writes then race with a Flush.
func TestWritesNeverWaitAndStayInOrder(t *testing.T) {
	near, far := socketPair(t)
	random := rand.NewChaCha8([32]byte{})
	var sent []byte
	write := func() {
		piece := make([]byte, 10_000)
		_, _ = random.Read(piece)
		if n, err := near.Write(piece); n != len(piece) || err != nil {
			t.Fatalf("wrote %d bytes: %v", n, err)
		}
		sent = append(sent, piece...)
	}
	write()
	if near.HasUnsent() {
		t.Error("the first write has not reached the empty socket")
	}
	for !near.HasUnsent() {
		write()
	}
	var received []byte
	var flushing, reading sync.WaitGroup
	flushing.Go(func() { _ = near.Flush() })
	write()
	reading.Go(func() { received, _ = io.ReadAll(far) })
	for range 300 {
		write()
	}
	flushing.Wait()
	if err := near.Flush(); err != nil || near.HasUnsent() {
		t.Errorf("bytes are left after Flush: %v", err)
	}
	_ = near.Close()
	reading.Wait()
	if !bytes.Equal(received, sent) {
		t.Errorf("sent %d bytes, and received %d others", len(sent), len(received))
	}
}
