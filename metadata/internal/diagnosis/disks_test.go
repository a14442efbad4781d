package diagnosis

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestFullDiskNamesTheHolders(t *testing.T) {
	c := newCluster(t)
	use := new(atollpb.NamespaceUse)
	c.limited("shop", use)
	c.n1.Health.DiskFull = true
	c.n1.Disk = &atollpb.DiskUse{Holders: []*atollpb.DiskHolder{
		{Kind: "saves", Bytes: 600 << 20},
		{Kind: "undo_data", NamespaceId: use.NamespaceId, Bytes: 420 << 20},
		{Kind: "from_a_later_release", Bytes: 100 << 20},
	}}
	const want = `; most space is held by saves (600MiB), the flushed data of namespace "shop" (420MiB), from_a_later_release (100MiB)`
	problems := Find(c.Input)
	if len(problems) != 1 || !strings.HasSuffix(problems[0].Summary, want) || !strings.Contains(problems[0].Action, "data/saves") {
		t.Errorf("the problems are %+v", problems)
	}
}
