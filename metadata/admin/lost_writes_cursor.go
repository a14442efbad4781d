package admin

import (
	"fmt"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Listing or restoring lost writes takes many requests, and each gives its namespaces by name. A namespace may be renamed
// between two requests, and another tenant's namespace may take its name. So the cursor carries the ids that the names had
// in the first request, followed by the data node's own cursor.
const lostCursorLayout = "%d,%d,%s"

// lostCursor is the position in a data node's lost writes. An id is 0 if the cursor doesn't have it.
type lostCursor struct {
	namespace, into uint64
	onNode          string
}

func parseLostCursor(after string) (c lostCursor) {
	if _, err := fmt.Sscanf(after, lostCursorLayout, &c.namespace, &c.into, &c.onNode); err != nil {
		return lostCursor{onNode: after}
	}
	return c
}

// nextLostCursor returns the cursor for the page after r. onNode is the data node's cursor, which is empty at the end.
func nextLostCursor(state *raftfsm.State, r *atollpb.LostRequest, onNode string) string {
	if onNode == "" || r.NamespaceId == 0 || !feature.LostCursor.EnabledAt(state.Format()) {
		return onNode
	}
	return fmt.Sprintf(lostCursorLayout, r.NamespaceId, r.IntoNamespaceId, onNode)
}
