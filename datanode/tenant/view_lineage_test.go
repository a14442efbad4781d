package tenant

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestInstallKeepsItsBranch(t *testing.T) {
	for name, c := range map[string]struct {
		frame *atollpb.ViewFrame
		want  error
	}{
		"descendant":              {lineagetest.View("a1-10 b12-25 c27-30"), nil},
		"restore":                 {lineagetest.View("a1-5 R50-60"), nil},
		"delta":                   {&atollpb.ViewFrame{FromRevision: 12, Revision: 30, Last: true}, nil},
		"another branch":          {lineagetest.View("a1-30"), errOtherBranch},
		"delta of another branch": {&atollpb.ViewFrame{FromRevision: 10, Revision: 30, Last: true}, errOtherBranch},
	} {
		views, err := OpenViews(vfs.NewMem(), "/")
		for _, frame := range []*atollpb.ViewFrame{lineagetest.View("a1-10 b12-20"), c.frame} {
			if err != nil {
				t.Fatal(err)
			}
			change, _ := new(Assembler).Add(frame)
			_, err = views.Install(change)
		}
		if !errors.Is(err, c.want) || (views.Revision() == 20) != (c.want != nil) {
			t.Errorf("%s: %v, and the revision is %d", name, err, views.Revision())
		}
	}
}
