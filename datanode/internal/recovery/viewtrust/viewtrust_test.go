package viewtrust

import (
	"errors"
	"testing"

	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
)

func TestViewWithAWitness(t *testing.T) {
	const continued, restarted = "a1-11 c13-15", "a1-10 b12-20"
	for _, c := range []struct {
		view, witness  string
		isMetadataNode bool
		want           error
	}{
		{view: restarted, witness: continued, want: errForked},
		{view: restarted, witness: continued, isMetadataNode: true, want: errForked},
		{view: continued, witness: restarted, want: errForked},
		{view: "a1-10 R21-30", witness: "a1-25"},
		{view: continued, witness: restarted, isMetadataNode: true, want: errForked},
	} {
		witness := lineagetest.Claim(c.witness)
		witness.Voter = c.isMetadataNode
		frame := lineagetest.View(c.view)
		frame.Cluster.Lineage.Witnesses = []*lineage.Claim{witness}
		view := tenanttest.Install(t, tenanttest.OpenViews(t), frame)
		if err := new(Monitor).Check(view); !errors.Is(err, c.want) {
			t.Errorf("%+v: the check returns %v", c, err)
		}
	}
}
