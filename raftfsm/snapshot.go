package raftfsm

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"iter"

	"google.golang.org/protobuf/proto"
)

// A snapshot consists of a header (magic, format), records (type byte, varint length, payload) ordered by type and then
// by id, and a trailer. The trailer is the type byte recordEnd, the number of records (8 bytes) and the CRC-32C of
// everything before it (4 bytes). Fixed-size numbers are little endian. The snapshot format is the cluster's format
// version plus 1. Snapshot format 1 has no audit records.
const (
	snapshotMagic = "ATOLMETA"

	recordHeader    = 1
	recordCluster   = 2
	recordNamespace = 3
	recordToken     = 4
	recordNode      = 5
	recordGroup     = 6
	recordRequest   = 7
	recordAuthority = 8
	recordAudit     = 9
	recordInvite    = 10
	recordKey       = 11 // a node's key
	recordRevoked   = 12 // since format 3
	recordSession   = 13 // since format 6
	recordName      = 14 // since format 6
	recordEnd       = 0xff

	recordBytesMax = 64 << 20
)

// The errors of Restore.
var (
	// ErrSnapshotFormat means that the input is not a snapshot, or has a format version that this release can't read.
	ErrSnapshotFormat = errors.New("not a snapshot of a known format")
	// ErrSnapshotCorrupt means that a snapshot is cut short or damaged.
	ErrSnapshotCorrupt = errors.New("snapshot is truncated or damaged")
)

// WriteSnapshot writes the state. Two states with the same content give the same bytes.
func (s *State) WriteSnapshot(w io.Writer) error {
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	buf := bufio.NewWriterSize(w, 256<<10)
	sw := &snapshotWriter{w: io.MultiWriter(buf, sum), sum: sum}
	head := binary.LittleEndian.AppendUint32([]byte(snapshotMagic), uint32(1+s.Format()))
	sw.write(head)
	sw.writeFields(recordHeader, &snapshotHeader{revision: s.revision, applied: s.applied})
	if c := s.Cluster(); c != nil {
		sw.writeMessage(recordCluster, c)
	}
	messages(sw, recordNamespace, s.AllNamespaces())
	messages(sw, recordToken, s.AllTokens())
	messages(sw, recordNode, s.Nodes())
	messages(sw, recordGroup, s.Groups())
	for r := range all[*request](s.reader, tableRequests, indexRevision) {
		sw.writeFields(recordRequest, r)
	}
	if a := s.Authority(); a != nil {
		sw.writeMessage(recordAuthority, a)
	}
	for r := range s.Audit(0) {
		sw.writeFields(recordAudit, auditRow{r})
	}
	messages(sw, recordInvite, s.Invites())
	messages(sw, recordKey, s.NodeKeys())
	for r := range all[*revoked](s.reader, tableRevoked, indexRevision) {
		sw.writeFields(recordRevoked, r)
	}
	messages(sw, recordSession, s.sessions())
	for change := range all[*NameChange](s.reader, tableNames, indexID) {
		sw.writeFields(recordName, change)
	}
	sw.writeTrailer()
	if sw.err == nil {
		sw.err = buf.Flush()
	}
	if sw.err != nil {
		return fmt.Errorf("write snapshot: %w", sw.err)
	}
	return nil
}

type snapshotHeader struct {
	revision, applied uint64
}

func (h *snapshotHeader) encodeOrDecode(f *fields) {
	f.u64(&h.revision)
	f.u64(&h.applied)
}

type snapshotWriter struct {
	w     io.Writer
	sum   hash.Hash32
	count uint64
	buf   []byte
	err   error
}

func (w *snapshotWriter) write(b []byte) {
	if w.err == nil {
		_, w.err = w.w.Write(b)
	}
}

func (w *snapshotWriter) writeRecord(kind byte, payload []byte) {
	w.count++
	w.write(binary.AppendUvarint([]byte{kind}, uint64(len(payload))))
	w.write(payload)
}

func (w *snapshotWriter) writeMessage(kind byte, m proto.Message) {
	var err error
	w.buf, err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(w.buf[:0], m)
	w.err = errors.Join(w.err, err)
	w.writeRecord(kind, w.buf)
}

func messages[M proto.Message](w *snapshotWriter, kind byte, rows iter.Seq[M]) {
	for m := range rows {
		w.writeMessage(kind, m)
	}
}

func (w *snapshotWriter) writeFields(kind byte, r interface{ encodeOrDecode(*fields) }) {
	f := &fields{}
	r.encodeOrDecode(f)
	w.writeRecord(kind, f.buf)
}

func (w *snapshotWriter) writeTrailer() {
	w.write(binary.LittleEndian.AppendUint64([]byte{recordEnd}, w.count))
	w.write(binary.LittleEndian.AppendUint32(nil, w.sum.Sum32()))
}
