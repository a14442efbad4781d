package regionfence

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func open(t *testing.T, fs vfs.FS) (*Fence, error) {
	t.Helper()
	views, err := tenant.OpenViews(fs, "/")
	if err != nil {
		t.Fatal(err)
	}
	return Open(fs, "/", views)
}

// The node restarts after each request.
func TestOrderOfRequests(t *testing.T) {
	fs := vfs.NewMem()
	f, _ := open(t, fs)
	for _, step := range []struct {
		name, log                string
		began, round             uint64
		release, refused, frozen bool
	}{
		{name: "fence", log: "a", began: 1, round: 1, frozen: true},
		{name: "repeat", log: "a", began: 1, round: 1, frozen: true},
		{name: "outbid", log: "a", began: 1, round: 2, frozen: true},
		{name: "the loser gives up", log: "a", began: 1, round: 1, release: true, refused: true, frozen: true},
		{name: "the winner gives up", log: "a", began: 1, round: 2, release: true},
		{name: "its fence arrives late", log: "a", began: 1, round: 2, refused: true},
		{name: "the next Raft log", log: "b", began: 9, round: 1, frozen: true},
		{name: "the former Raft log", log: "a", began: 1, round: 3, release: true, refused: true, frozen: true},
	} {
		err := f.Set(&atollpb.DataFence{LogId: step.log, BeganRevision: step.began, Ballot: &atollpb.PromotionBallot{Round: step.round}, Released: step.release})
		if errors.Is(err, ErrOutdated) != step.refused || f.views.Frozen() != step.frozen {
			t.Fatalf("%s: error %v, frozen %t", step.name, err, f.views.Frozen())
		}
		f, err = open(t, fs)
		if err != nil || f.views.Frozen() != step.frozen {
			t.Fatalf("%s: the restart has changed the fence: %v", step.name, err)
		}
	}
}

func TestDamagedFile(t *testing.T) {
	for _, content := range []string{"", "\x00\x00\x00\x00", "something else"} {
		fs := vfs.NewMem()
		if err := diskfile.Write(fs, "/"+File, []byte(content)); err != nil {
			t.Fatal(err)
		}
		if _, err := open(t, fs); !errors.Is(err, tenant.ErrDamage) {
			t.Errorf("%q: %v", content, err)
		}
	}
}
