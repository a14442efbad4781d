// Package tenanttest gives tests the views of the metadata that a node would get from the metadata service.
package tenanttest

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// OpenViews opens empty views in memory, and closes them when the test ends.
func OpenViews(tb testing.TB) *tenant.Views {
	tb.Helper()
	views, err := tenant.OpenViews(vfs.NewMem(), "")
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := views.Close(); err != nil {
			tb.Error(err)
		}
	})
	return views
}

// Install applies a change that consists of one frame, and returns the new view.
func Install(tb testing.TB, views *tenant.Views, frame *atollpb.ViewFrame) *tenant.View {
	tb.Helper()
	change, err := new(tenant.Assembler).Add(frame)
	if err != nil || change == nil {
		tb.Fatalf("assemble a change: %v", err)
	}
	view, err := views.Install(change)
	if err != nil {
		tb.Fatal(err)
	}
	return view
}
