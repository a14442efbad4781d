package witness

import (
	"testing"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// During an upgrade, only a voter that can't apply RecordWitness keeps a witness from being recorded.
func TestEarlierVoters(t *testing.T) {
	for format, want := range map[uint64]bool{0: false, 1: true, 4: true, 5: false} {
		if got := isEarlierVoter(control.Behind{Role: atollpb.NodeRole_NODE_ROLE_META, Format: format}); got != want {
			t.Errorf("a voter that reads format version %d: %t", format, got)
		}
	}
}
