package released

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/atolldb/atoll/integration/internal/cluster"
	_ "github.com/atolldb/atoll/rpc/atollpb"
)

// releasedFrames is the file of messages recorded between nodes of a release, such as from a primary to its replica, or from the metadata
// service to a data node. It has one message for each combination of type and fields that were set.
const releasedFrames = "frames.jsonl.gz"

// frame is a message of the released program, both in wire format and as the JSON of its fields.
type frame struct {
	Type   protoreflect.FullName `json:"type"`
	Form   string                `json:"form"` // the type, and which fields are set
	Wire   []byte                `json:"wire"`
	Fields json.RawMessage       `json:"fields"`
}

// TestReleasedFrames decodes the messages recorded from each release. Every field must still exist, with the same number and name.
func TestReleasedFrames(t *testing.T) { forEachRelease(t, checkReleasedFrames) }

func checkReleasedFrames(t *testing.T, r release) {
	data, err := os.ReadFile(r.file(releasedFrames))
	cluster.Must(t, err)
	z, err := gzip.NewReader(bytes.NewReader(data))
	cluster.Must(t, err)
	types := map[protoreflect.FullName]bool{}
	for _, f := range readFrames(t, z) {
		types[f.Type] = true
		kind, err := protoregistry.GlobalTypes.FindMessageByName(f.Type)
		if err != nil {
			t.Errorf("%s: %v", f.Type, err)
			continue
		}
		got, want := kind.New().Interface(), kind.New().Interface()
		if err := proto.Unmarshal(f.Wire, got); err != nil {
			t.Errorf("%s: %v", f.Form, err)
		}
		if err := protojson.Unmarshal(f.Fields, want); err != nil {
			t.Errorf("%s: %v", f.Form, err)
		}
		if !proto.Equal(got, want) { // Equal also compares unknown fields
			t.Errorf("%s is read as\n%v\nwant\n%v", f.Form, got, want)
		}
	}
	if len(types) < 20 {
		t.Errorf("there are frames of %d types alone", len(types))
	}
}

func readFrames(t *testing.T, r io.Reader) []frame {
	t.Helper()
	var frames []frame
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var f frame
		cluster.Must(t, json.Unmarshal(lines.Bytes(), &f))
		frames = append(frames, f)
	}
	cluster.Must(t, lines.Err())
	return frames
}

// releasedRecorder builds the release with testdata/record.go added, and returns the binary and its source directory.
func releasedRecorder(t *testing.T, r release) (program, source string) {
	t.Helper()
	source = r.source(t)
	recorder, err := os.ReadFile(filepath.Join(releasedDir, "record.go"))
	cluster.Must(t, err)
	cluster.Must(t, os.WriteFile(filepath.Join(source, "cmd", "atoll", "record.go"), recorder, 0o600))
	return buildReleased(t, source), source
}

// writeFrames runs a cluster of the released program through talk, and saves the shortest frame of each form.
func writeFrames(t *testing.T, r release) {
	program, _ := releasedRecorder(t, r)
	dir := t.TempDir()
	t.Setenv("FRAMES_DIR", dir)
	talk(t, r, program)
	if r.format >= 5 {
		writeRegions(t, r, program, t.TempDir())
	}
	names, err := filepath.Glob(filepath.Join(dir, "[0-9]*"))
	cluster.Must(t, err)
	var frames []frame
	for _, name := range names {
		frames = append(frames, readFrames(t, strings.NewReader(cluster.ReadText(name)))...)
	}
	slices.SortFunc(frames, func(x, y frame) int {
		return cmp.Or(cmp.Compare(x.Form, y.Form), cmp.Compare(len(x.Wire), len(y.Wire)), bytes.Compare(x.Wire, y.Wire))
	})
	frames = slices.CompactFunc(frames, func(x, y frame) bool { return x.Form == y.Form })
	var b bytes.Buffer
	z, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	cluster.Must(t, err)
	for _, f := range frames {
		cluster.Must(t, json.NewEncoder(z).Encode(f))
	}
	cluster.Must(t, z.Close())
	cluster.Must(t, os.WriteFile(r.file(releasedFrames), b.Bytes(), 0o644))
	t.Logf("frames: %d bytes, %d forms", b.Len(), len(frames))
}

// talk runs a cluster through operations that cause the various messages between nodes.
func talk(t *testing.T, r release, program string) {
	first := cluster.NewProcess(t, "meta", "--node-id", "meta-0")
	first.Program = program
	first.Restart()
	nodes := []*cluster.Process{first}
	for _, kind := range []string{"meta", "data", "data"} {
		p := cluster.NewProcess(t, kind, "--node-id", kind+"-"+string(rune('0'+len(nodes))), "--join", first.ClusterAddr)
		p.Program, p.TokenDir = program, first.Dir
		if kind == "data" {
			p.HTTPAddr = first.HTTPAddr
		}
		p.Restart()
		nodes = append(nodes, p)
		if len(nodes) == 3 {
			fillMetadata(t, r, nodes[1]) // a follower, which forwards the changes to the leader
			fillKeys(t, r, p)
		}
	}
	primary, replica := nodes[2], nodes[3]
	ctx, acme := t.Context(), secretOf("acme")
	messages := replica.Redis(acme).Subscribe(ctx, "news")
	_, err := messages.Receive(ctx)
	cluster.Must(t, err)
	cluster.Must(t, primary.Redis(acme).Publish(ctx, "news", "x").Err())
	cluster.Must(t, replica.Redis(acme).Set(ctx, "passed", "on", 0).Err())
	cluster.Must(t, replica.Redis(acme).Do(ctx, "FLUSHDB").Err())
	cluster.Must(t, primary.Redis(acme).Do(ctx, "WAIT", 1, 5000).Err())
	_, err = replica.Do(ctx, first.AdminToken(), "NAMESPACE", "ADD", "by-resp", "the-secret-of-by-resp")
	cluster.Must(t, err)
	if r.format >= 3 {
		nodes = append(nodes, addSecondGroup(t, first))
		cluster.Must(t, replica.Redis(secretOf(movedNamespace)).Set(ctx, "through", "another group", 0).Err())
	}
	if r.format >= 4 {
		spreadShards(t, first, replica)
	}
	first.MustCLI("group", "promote", "1", "data-3")
	_, _, err = first.CLI("tls", "renew") // not MustCLI: it reports the nodes that have not renewed yet
	cluster.Must(t, err)
	first.RetryUntil("renewed", func(context.Context) error {
		_, _, err := first.CLI("tls", "finish")
		return err
	})
	first.MustCLI("meta", "transfer", "meta-1")
	primary.Kill()
	cluster.Must(t, replica.Redis(acme).Set(ctx, "without", "a replica", 0).Err())
	primary.Restart()
	for _, p := range nodes {
		p.Stop()
	}
}
