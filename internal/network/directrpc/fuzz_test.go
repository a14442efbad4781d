package directrpc

import (
	"bufio"
	"bytes"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// Any input ends with an error, and takes no more memory than its own size justifies.
func FuzzFrames(f *testing.F) {
	open := []byte{frameOpen, 0, 0, 0, 0}
	f.Add(append(open, frameMessage, 0, 0, 0, 2, 0x12, 0, frameEnd, 0, 0, 0, 0))
	f.Add(append(open, frameMessage, 0x3f, 0xff, 0xff, 0xff, 1))
	f.Add([]byte{frameOpen, 0xff, 0xff, 0xff, 0xff})
	f.Add([]byte{frameMessage, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, input []byte) {
		l := &link{in: bufio.NewReaderSize(bytes.NewReader(input), readBufferBytes)}
		_, err := l.receiveControl(frameOpen)
		for err == nil {
			_, err = l.receiveMessage(new(atollpb.SinkMessage))
		}
		if l.payload.Cap() > 4*len(input)+readBufferBytes {
			t.Errorf("%d bytes of input have taken a buffer of %d", len(input), l.payload.Cap())
		}
	})
}
