package raftfsm

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"slices"

	"github.com/atolldb/atoll/raftfsm/internal/tables"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
	"google.golang.org/protobuf/proto"
)

// snapshotReader reads records and computes the checksum of the bytes read.
type snapshotReader struct {
	r     *bufio.Reader
	sum   hash.Hash32
	count uint64
	one   [1]byte
}

// readSnapshot builds a new state from a snapshot. The checksum comes last, so the records go into a new database,
// which is returned only once the trailer has confirmed them.
//
// It checks the format, the order of the record types, each record's encoding and the trailer. It doesn't check the
// records against each other.
func readSnapshot(in io.Reader) (*State, error) {
	r := &snapshotReader{r: bufio.NewReaderSize(in, 256<<10), sum: crc32.New(crc32.MakeTable(crc32.Castagnoli))}
	if err := r.readFormat(); err != nil {
		return nil, err
	}
	db := newDB().Fork()
	state := &State{}
	last := byte(0) // The type of the previous record, or 0 before the first.
	for {
		kind, payload, err := r.readRecord()
		if err != nil {
			return nil, err
		}
		if kind == recordEnd {
			break
		}
		isFirst := last == 0
		isHeader := kind == recordHeader
		if kind < last || isFirst != isHeader { // Types ascend, and the only header record comes first.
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

// readFormat reads the magic string and the format, and returns ErrSnapshotFormat unless this release knows them.
func (r *snapshotReader) readFormat() error {
	head := make([]byte, len(snapshotMagic)+4)
	if err := r.readFull(head); err != nil {
		return err
	}
	if string(head[:len(snapshotMagic)]) != snapshotMagic {
		return ErrSnapshotFormat
	}
	format := binary.LittleEndian.Uint32(head[len(snapshotMagic):])
	if format < 1 || format > 1+rpc.FormatNewest {
		return fmt.Errorf("%w: format %d, this version knows formats up to %d", ErrSnapshotFormat, format, 1+rpc.FormatNewest)
	}
	return nil
}

// loadRecord puts one record into db, and updates the revisions and row counts of s.
func (s *State) loadRecord(db *tables.DB, kind byte, payload []byte) error {
	switch kind {
	case recordHeader:
		var h snapshotHeader
		err := decodeOwn(payload, &h)
		s.revision = h.revision
		s.applied = h.applied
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

// decodeOwn decodes a record that is in this package's own encoding (field_codec.go), and not a protobuf message.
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
func (r *snapshotReader) readRecord() (kind byte, payload []byte, err error) {
	kind, err = r.ReadByte()
	if err != nil {
		return 0, nil, err
	}
	if kind == recordEnd {
		return kind, nil, r.readTrailer()
	}
	length, err := binary.ReadUvarint(r)
	if err != nil || length > recordBytesMax {
		return 0, nil, fmt.Errorf("a record's length is unreadable or too large: %w", ErrSnapshotCorrupt)
	}
	r.count++
	for uint64(len(payload)) < length { // grow in steps, so that a corrupt length can't cause a huge allocation
		step := int(min(length-uint64(len(payload)), 1<<20))
		at := len(payload)
		payload = slices.Grow(payload, step)[:at+step]
		if err := r.readFull(payload[at:]); err != nil {
			return 0, nil, err
		}
	}
	return kind, payload, nil
}

func (r *snapshotReader) readTrailer() error {
	var trailer [12]byte
	if err := r.readFull(trailer[:8]); err != nil {
		return err
	}
	sum := r.sum.Sum32() // The checksum covers the count, but not itself.
	if err := r.readFull(trailer[8:]); err != nil {
		return err
	}
	storedCount := binary.LittleEndian.Uint64(trailer[:8])
	storedSum := binary.LittleEndian.Uint32(trailer[8:])
	if storedCount != r.count || storedSum != sum {
		return fmt.Errorf("the checksum or the record count doesn't match: %w", ErrSnapshotCorrupt)
	}
	if _, err := r.r.ReadByte(); err != io.EOF {
		return fmt.Errorf("bytes after the trailer: %w", ErrSnapshotCorrupt)
	}
	return nil
}
