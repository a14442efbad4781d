package clients

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// rueidis sends a command without keys to a random node, which may be a replica.
func TestRueidisReadsItsWritesWithoutKeys(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 3)
		seed := g.Nodes[g.AwaitInSync()].RESPAddr
		for _, shards := range []uint32{1, 4} {
			token := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: fmt.Sprint("shop", shards), ClusterMode: true, Shards: shards})
			_, c := clusterClients(t, seed, token)
			ctx := t.Context()
			for i := range 50 {
				id := fmt.Sprint("id", i)
				cluster.Must(t, c.Do(ctx, c.B().TsAdd().Key("series"+id).Timestamp("1").Value(1).Labels().Labels("id", id).Build()).Error())
				if keys, err := c.Do(ctx, c.B().TsQueryindex().Filter("id="+id).Build()).AsStrSlice(); len(keys) != 1 {
					t.Errorf("%d shards: TS.QUERYINDEX finds %q (%v)", shards, keys, err)
				}
				if shards > 1 {
					continue
				}
				cluster.Must(t, c.Do(ctx, c.B().FtCreate().Index(id).Schema().FieldName("id").Tag().Build()).Error())
				cluster.Must(t, c.Do(ctx, c.B().Hset().Key("doc").FieldValue().FieldValue("id", id).Build()).Error())
				if n, _, err := c.Do(ctx, c.B().FtSearch().Index(id).Query("@id:{"+id+"}").Build()).AsFtSearch(); n != 1 {
					t.Errorf("FT.SEARCH finds %d documents (%v)", n, err)
				}
				cluster.Must(t, c.Do(ctx, c.B().FtDropindex().Index(id).Build()).Error())
			}
			for addr, node := range c.Nodes() {
				err := node.Do(ctx, c.B().TsQueryindex().Filter("a=b").Build()).Error()
				if redirected := strings.Contains(fmt.Sprint(err), "MOVED 0 "+seed); redirected != (addr != seed) {
					t.Errorf("%d shards: TS.QUERYINDEX on %s, where the primary is %s: %v", shards, addr, seed, err)
				}
			}
		}
	})
}
