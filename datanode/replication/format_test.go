package replication

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A primary.json of another format is a fatal error. A corrupt one is treated as missing, so the node requests a new epoch.
func TestLegacyNoteFormat(t *testing.T) {
	_, err := parseLegacyNote([]byte(`{"format":2,"epoch":7}`))
	if !errors.Is(err, store.ErrFormat) || !fatal(err) || !strings.Contains(err.Error(), "format 2, this program reads format 1") {
		t.Errorf("another format: %v", err)
	}
	if n, err := parseLegacyNote([]byte(`{"format":1,"epoch":`)); err != nil || n != (legacyNote{}) {
		t.Errorf("a broken note: %+v, %v", n, err)
	}
	note := legacyNote{Format: 1, Epoch: 1234567, BootID: "0f3c-77", Incarnation: "i9"}
	good, err := note.encodeWithChecksum()
	if err != nil {
		t.Fatal(err)
	}
	if n, err := parseLegacyNote(good); err != nil || n != note {
		t.Fatalf("%s is read as %+v, %v", good, n, err)
	}
	for i := range 8 * len(good) {
		bad := bytes.Clone(good)
		bad[i/8] ^= 1 << (i % 8)
		if n, err := parseLegacyNote(bad); err != nil || n != (legacyNote{}) {
			t.Errorf("bit %d flipped: %s is read as %+v, %v", i, bad, n, err)
		}
	}
}

// A corrupt manifest of a full sync is rejected, so that the sync starts over. It must never pass for a complete one.
func TestSnapshotManifest(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.add("a")
		n.start()
		f := &follower{m: n.member, staged: &staging{number: 9, header: &atollpb.SnapshotHeader{SnapshotId: "s", ToIndex: 77}}}
		if err := n.member.cfg.FS.MkdirAll(f.stagedDir(), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := f.writeManifest(); err != nil {
			t.Fatal(err)
		}
		path := n.member.cfg.FS.PathJoin(f.stagedDir(), manifestFile)
		good, err := diskfile.Read(n.member.cfg.FS, path)
		if err != nil {
			t.Fatal(err)
		}
		if h, complete, err := parseManifest(good); err != nil || complete || h.GetToIndex() != 77 {
			t.Fatalf("%s is read as %v, %v, %v", good, h, complete, err)
		}
		for i := range 8 * len(good) {
			bad := bytes.Clone(good)
			bad[i/8] ^= 1 << (i % 8)
			if h, complete, err := parseManifest(bad); err == nil && (complete || h.GetToIndex() != 77) {
				t.Errorf("bit %d flipped: %s is read as %v, %v", i, bad, h, complete)
			}
		}
		other := bytes.Replace(good, []byte(`"format":1`), []byte(`"format":2`), 1)
		if _, _, err := parseManifest(other); err == nil || !strings.Contains(err.Error(), "format 2, this program reads format 1") {
			t.Errorf("another format: %v", err)
		}
	})
}

// A snapshot of another format is refused before any of its files is written.
func TestSnapshotFormat(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.add("a")
		n.start()
		f := &follower{m: n.member, staged: &staging{number: 9}}
		err := (&download{f: f}).handleHeader(&atollpb.SnapshotHeader{Format: snapshotFormat + 1})
		if err == nil || !strings.Contains(err.Error(), "the snapshot has format 2, this program reads format 1") {
			t.Errorf("refused with %v", err)
		}
		if f.staged.header != nil {
			t.Error("the header was taken")
		}
	})
}

// A follower with another wire version is refused before any other check.
func TestWireVersion(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.add("a")
		n.start()
		conn, err := n.conn("a")
		if err != nil {
			t.Fatal(err)
		}
		client := atollpb.NewReplicationClient(conn)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		refused := func(what string, err error) {
			t.Helper()
			if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "speaks version 4, this program speaks version 3") {
				t.Errorf("%s of another version: %v", what, err)
			}
		}
		follow, err := client.Follow(ctx)
		if err != nil {
			t.Fatal(err)
		}
		hello := &atollpb.SinkHello{WireVersion: rpc.WireVersion + 1}
		if err := follow.Send(&atollpb.SinkMessage{Kind: &atollpb.SinkMessage_Hello{Hello: hello}}); err != nil {
			t.Fatal(err)
		}
		_, err = follow.Recv()
		refused("a follower", err)
		snapshot, err := client.Snapshot(ctx, &atollpb.SnapshotRequest{WireVersion: rpc.WireVersion + 1})
		if err != nil {
			t.Fatal(err)
		}
		_, err = snapshot.Recv()
		refused("a snapshot's follower", err)
	})
}
