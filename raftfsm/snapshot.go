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
	"slices"

	"github.com/atolldb/atoll/raftfsm/internal/tables"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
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

// snapshotReader reads records and computes the checksum of the bytes read.
type snapshotReader struct {
	r     *bufio.Reader
	sum   hash.Hash32
	count uint64
	one   [1]byte
}

// readSnapshot builds a new state from a snapshot. It returns the state only if all records are valid.
func readSnapshot(in io.Reader) (*State, error) {
	r := &snapshotReader{r: bufio.NewReaderSize(in, 256<<10), sum: crc32.New(crc32.MakeTable(crc32.Castagnoli))}
	head := make([]byte, len(snapshotMagic)+4)
	if err := r.readFull(head); err != nil {
		return nil, err
	}
	if string(head[:len(snapshotMagic)]) != snapshotMagic {
		return nil, ErrSnapshotFormat
	}
	if format := binary.LittleEndian.Uint32(head[len(snapshotMagic):]); format < 1 || format > 1+rpc.FormatNewest {
		return nil, fmt.Errorf("%w: format %d, this version knows formats up to %d", ErrSnapshotFormat, format, 1+rpc.FormatNewest)
	}
	db := newDB().Fork()
	state := &State{}
	last := byte(0)
	for {
		kind, payload, err := r.readRecord()
		if err != nil {
			return nil, err
		}
		if kind == recordEnd {
			break
		}
		if kind < last || (last == 0) != (kind == recordHeader) {
			return nil, fmt.Errorf("record type %d after %d: %w", kind, last, ErrSnapshotCorrupt)
		}
		last = kind
		if err := state.loadRecord(db, kind, payload); err != nil {
			return nil, fmt.Errorf("record %d of type %d: %w: %w", r.count, kind, err, ErrSnapshotCorrupt)
		}
	}
	if last == 0 {
		return nil, fmt.Errorf("no header record: %w", ErrSnapshotCorrupt)
	}
	state.reader = reader{db.Freeze()}
	state.counts = countNamespaces(state.reader)
	return state, nil
}

// loadRecord puts one record into the database.
func (s *State) loadRecord(db *tables.DB, kind byte, payload []byte) error {
	switch kind {
	case recordHeader:
		var h snapshotHeader
		err := decodeOwn(payload, &h)
		s.revision, s.applied = h.revision, h.applied
		return err
	case recordCluster:
		return loadMessage(db, tableCluster, payload, &atollpb.ClusterInfo{})
	case recordNamespace:
		return loadMessage(db, tableNamespaces, payload, &atollpb.Namespace{})
	case recordToken:
		return loadMessage(db, tableTokens, payload, &atollpb.Token{})
	case recordNode:
		return loadMessage(db, tableNodes, payload, &atollpb.Node{})
	case recordGroup:
		return loadMessage(db, tableGroups, payload, &atollpb.Group{})
	case recordRequest:
		r := &request{}
		if err := decodeOwn(payload, r); err != nil {
			return err
		}
		s.requests++
		db.Put(tableRequests, r)
		return nil
	case recordAuthority:
		return loadMessage(db, tableAuthority, payload, &atollpb.CertificateAuthority{})
	case recordInvite:
		return loadMessage(db, tableInvites, payload, &atollpb.Invite{})
	case recordKey:
		return loadMessage(db, tableKeys, payload, &atollpb.NodeKey{})
	case recordSession:
		return loadMessage(db, tableSessions, payload, &atollpb.SignInSession{})
	case recordAudit:
		r := auditRow{&audit.Record{}}
		if err := decodeOwn(payload, r); err != nil {
			return err
		}
		s.audits++
		db.Put(tableAudit, r.Record)
		return nil
	case recordName:
		change := &NameChange{}
		if err := decodeOwn(payload, change); err != nil {
			return err
		}
		db.Put(tableNames, change)
		return nil
	case recordRevoked:
		r := &revoked{}
		if err := decodeOwn(payload, r); err != nil {
			return err
		}
		s.revoked++
		db.Put(tableRevoked, r)
		return nil
	}
	return errors.New("unknown type")
}

func loadMessage(db *tables.DB, table string, payload []byte, m proto.Message) error {
	if err := proto.Unmarshal(payload, m); err != nil {
		return err
	}
	db.Put(table, m)
	return nil
}

func decodeOwn(payload []byte, r interface{ encodeOrDecode(*fields) }) error {
	f := &fields{buf: payload, reading: true}
	r.encodeOrDecode(f)
	return f.checkFullyDecoded()
}

// ReadByte implements io.ByteReader, for the varints.
func (r *snapshotReader) ReadByte() (byte, error) {
	err := r.readFull(r.one[:])
	return r.one[0], err
}

func (r *snapshotReader) readFull(b []byte) error {
	if _, err := io.ReadFull(r.r, b); err != nil {
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return ErrSnapshotCorrupt
		}
		return err
	}
	_, _ = r.sum.Write(b) // a hash never fails
	return nil
}

// readRecord returns the type and payload of the next record. At the trailer, it verifies the record count and the
// checksum, and that the input ends there.
func (r *snapshotReader) readRecord() (byte, []byte, error) {
	kind, err := r.ReadByte()
	if err != nil {
		return 0, nil, err
	}
	if kind == recordEnd {
		return kind, nil, r.readTrailer()
	}
	n, err := binary.ReadUvarint(r)
	if err != nil || n > recordBytesMax {
		return 0, nil, fmt.Errorf("a record's length is unreadable or too large: %w", ErrSnapshotCorrupt)
	}
	r.count++
	var payload []byte
	for uint64(len(payload)) < n { // grow in steps, so that a corrupt length can't cause a huge allocation
		step := int(min(n-uint64(len(payload)), 1<<20))
		at := len(payload)
		payload = slices.Grow(payload, step)[:at+step]
		if err := r.readFull(payload[at:]); err != nil {
			return 0, nil, err
		}
	}
	return kind, payload, nil
}

func (r *snapshotReader) readTrailer() error {
	var b [12]byte
	if err := r.readFull(b[:8]); err != nil {
		return err
	}
	sum := r.sum.Sum32()
	if err := r.readFull(b[8:]); err != nil {
		return err
	}
	if binary.LittleEndian.Uint64(b[:8]) != r.count || binary.LittleEndian.Uint32(b[8:]) != sum {
		return fmt.Errorf("the checksum or the record count doesn't match: %w", ErrSnapshotCorrupt)
	}
	if _, err := r.r.ReadByte(); err != io.EOF {
		return fmt.Errorf("bytes after the trailer: %w", ErrSnapshotCorrupt)
	}
	return nil
}
