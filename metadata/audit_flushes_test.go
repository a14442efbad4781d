package metadata

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// The flushes that a data node reports are audited exactly once.
func TestFlushesAreAudited(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		p := newProcess(t, "m1")
		p.ready()
		d := newDataNode(t, "n1")
		d.joins(p)
		r := &atollpb.NamespacesRequest{
			ClusterId: d.cluster, NodeId: "n1", Op: atollpb.NamespacesOp_NAMESPACES_OP_FLUSHED, RequestId: "the-flushes-of-a-minute",
			Flushes: []*atollpb.Flushes{{NamespaceId: 42, Count: 3, TokenId: "tok", Source: "192.0.2.7:4000", SinceMs: 5}},
		}
		for range 2 {
			if reply, err := p.metadata().Namespaces(t.Context(), r); err != nil || reply.Result != atollpb.NamespacesResult_NAMESPACES_RESULT_OK {
				t.Fatal(reply, err)
			}
		}
		n := 0
		for record := range p.node.consensus.State().Audit(0) {
			if record.Action != "record-flushes" {
				continue
			}
			n++
			words := []string{record.Actor}
			for _, c := range record.Changes {
				words = append(words, fmt.Sprintf("%s %s %s=%s", c.Record, c.ID, c.Field, c.After))
			}
			got := strings.Join(words, " ")
			if want := "n1 namespace 42 count=3 namespace 42 token_id=tok namespace 42 source=192.0.2.7:4000 namespace 42 since_ms=5"; got != want {
				t.Errorf("recorded %q", got)
			}
		}
		if n != 1 {
			t.Errorf("%d records", n)
		}
		r.RequestId, r.Flushes = "another", make([]*atollpb.Flushes, 13)
		if reply, err := p.metadata().Namespaces(t.Context(), r); err != nil || reply.Result != atollpb.NamespacesResult_NAMESPACES_RESULT_INVALID {
			t.Errorf("too many: %v, %v", reply, err)
		}
	})
}
