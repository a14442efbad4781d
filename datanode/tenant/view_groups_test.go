package tenant

import (
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// A group's removal survives the encoding in which the view file stores a change and a primary relays it.
func TestRemovedGroup(t *testing.T) {
	view := new(View).withChange(&Change{Full: true, Revision: 1, groups: []*atollpb.Group{{Id: 1}, {Id: 2}}})
	var assembler Assembler
	next := view
	for frame := range (&Change{From: 1, Revision: 2, removedGroups: []uint32{2}}).Frames() {
		change, err := assembler.Add(frame)
		if err != nil {
			t.Fatal(err)
		}
		if change != nil {
			next = view.withChange(change)
		}
	}
	if next.Group(1) == nil || next.Group(2) != nil || view.Group(2) == nil {
		t.Errorf("the groups were %v, and are %v", view.groups, next.groups)
	}
}
