package replication

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/atolldb/atoll/datanode/replog"
)

// On the wire, a log record consists of the body's length and the body's CRC-32C (4 bytes each, little endian),
// followed by the body. A record may span several chunks, so that messages stay small however large an entry is.
const (
	wireHeader = 8
	chunkMax   = 512 << 10
)

var errWire = errors.New("invalid replication stream")

func appendWire(buf, body []byte) []byte {
	buf = binary.LittleEndian.AppendUint32(buf, uint32(len(body)))
	buf = binary.LittleEndian.AppendUint32(buf, replog.Checksum(body))
	return append(buf, body...)
}

// recordDecoder reassembles log records from the chunks of a stream. It buffers at most one incomplete record.
type recordDecoder struct {
	rest []byte
	rec  []byte
}

// feed adds a chunk, and calls take for every record that the chunk completes. rec has replog.RecordHeader spare bytes
// before the body, for the log to fill in. It is only valid during the call.
func (u *recordDecoder) feed(data []byte, take func(rec []byte) error) error {
	joined := len(u.rest) > 0
	if joined {
		u.rest = append(u.rest, data...)
		data = u.rest
	}
	size := len(data)
	for len(data) >= wireHeader {
		n := binary.LittleEndian.Uint32(data)
		if n > replog.MaxBody {
			return fmt.Errorf("%w: a record has %d bytes, and the limit is %d", errWire, n, replog.MaxBody)
		}
		if uint64(len(data)) < wireHeader+uint64(n) {
			break
		}
		body := data[wireHeader : wireHeader+n]
		if replog.Checksum(body) != binary.LittleEndian.Uint32(data[4:]) {
			return fmt.Errorf("%w: a record's checksum doesn't match", errWire)
		}
		u.rec = append(append(u.rec[:0], make([]byte, replog.RecordHeader)...), body...)
		if err := take(u.rec); err != nil {
			return err
		}
		data = data[wireHeader+n:]
	}
	if cap(u.rec) > 4*chunkMax {
		u.rec = nil
	}
	switch {
	// The record is still incomplete and already in u.rest, so avoid copying it for every chunk.
	case joined && len(data) == size:
	case len(data) <= chunkMax && cap(u.rest) > 4*chunkMax:
		u.rest = append([]byte(nil), data...)
	default:
		u.rest = append(u.rest[:0], data...)
	}
	return nil
}
