package group

import (
	"reflect"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// A Record survives a round trip through protobuf, and the legacy fields that older releases read agree with it.
func TestRecordOnTheWire(t *testing.T) {
	r := trio().SetFailoverAfter(time.Second, 9)
	r.Before = Term{4, r.InSync[1], true, true}
	r.Nodes[2].Draining, r.Nodes[1].Follows = true, true
	g := &atollpb.Group{Id: 7, Replicas: []string{"x"}}
	if _, ok := RecordOf(g); ok {
		t.Error("a group without a record has one")
	}
	r.WriteProto(g)
	if got, ok := RecordOf(g); !ok || !reflect.DeepEqual(got, r) {
		t.Errorf("got  %+v\nwant %+v", got, r)
	}
	if g.Primary != r.Primary.Node || g.PrimaryIncarnation != r.Primary.Incarnation || len(g.Replicas) != 2 || len(g.InSync) != 3 || g.Id != 7 {
		t.Errorf("the group says %v", g)
	}
}
