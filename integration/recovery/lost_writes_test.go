package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// lostShown returns the keys that `atoll lost show` lists, with their states.
func lostShown(p *cluster.Process, node string) (list []string) {
	p.T.Helper()
	var keys []adminapi.LostKey
	if err := json.Unmarshal([]byte(p.MustCLI("lost", "show", node, "-o", "json")), &keys); err != nil {
		p.T.Fatal(err)
	}
	for _, k := range keys {
		list = append(list, fmt.Sprint(k.Namespace, " ", k.Key, " ", k.Type, " ", k.What, " ", k.State))
	}
	slices.Sort(list)
	return list
}

// checkLostValues checks that `atoll lost` shows the values that TestLostWrites lost in acme, and copies them into another namespace.
func checkLostValues(t *testing.T, meta, primary *cluster.Process, acme string) {
	t.Helper()
	shown := meta.MustCLI("lost", "show", "data-1", "--namespace", "acme", "--values")
	for _, want := range []string{`"lost"`, `{"f": "lost", "g": "2"}`, `["a", "b", "c"]`, `["x", "y"]`, `{"m": 1, "n": 2}`, `{1-1: ["f", "v"]}`} {
		if !strings.Contains(shown, " "+want+"\n") {
			t.Errorf("lost show --values lacks %s:\n%s", want, shown)
		}
	}
	if audit := meta.MustCLI("audit", "list", "--namespace", "acme"); !strings.Contains(audit, "read lost values") {
		t.Errorf("the audit log doesn't show who has read the values:\n%s", audit)
	}
	if plain := meta.MustCLI("lost", "show", "data-1"); strings.Contains(plain, "VALUE") {
		t.Errorf("lost show has a new column:\n%s", plain)
	}

	rescue := meta.CreateNamespace("rescue")
	for flags, want := range map[string]string{
		"--into rescue": "name the namespace", "--namespace acme --into acme": "name a different target", "--namespace acme --into nowhere": "create it first",
	} {
		if _, stderr, err := meta.CLI(strings.Fields("lost restore data-1 " + flags)...); err == nil || !strings.Contains(stderr, want) {
			t.Errorf("%s: %v, %s", flags, err, stderr)
		}
	}
	primary.RequireReplies(rescue, "SET timed mine", "OK")
	const into = "lost restore data-1 --namespace acme --into rescue"
	meta.RequireExit(into, 5, "7 lost writes were copied into rescue, and 1 were not")
	primary.RequireReplies(rescue, "GET changed", "lost", "GET timed", "mine")
	meta.RequireExit(into+" --overwrite", 0, "")
	primary.RequireReplies(rescue, "GET timed", "lost", "DBSIZE", "7")
	primary.RequireReplies(acme, "GET changed", "newer", "GET removed", "1")
}

// TestLostWrites kills a primary whose last writes no replica has, and the replica takes over. When the old primary is
// back, `atoll lost show` lists exactly the lost writes, and `atoll lost restore` restores the keys that haven't
// changed since.
func TestLostWrites(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 0)
		meta := g.Meta
		a, b := g.Join("--node-id", "data-1"), g.Join("--node-id", "data-2")
		acme, shop := meta.CreateNamespace("acme"), meta.CreateNamespace("shop")
		a.RequireReplies(acme, "MSET kept 1 changed 1 removed 1", "OK", "HSET hash f 1 g 2", "2")
		b.AwaitReply(acme, "HLEN hash", "2")
		g.AwaitInSync()
		b.LinkTo(a).Set(machinetest.Fails)
		a.RequireReplies(acme, "SET changed lost", "OK", "DEL removed", "1", "HSET hash f lost", "0", "RPUSH list a b c", "3",
			"SADD set x y", "2", "ZADD zset 1 m 2 n", "2", "XADD stream 1-1 f v", "1-1", "SET timed lost EX 10000", "OK")
		a.RequireReplies(shop, "SET order lost", "OK", "SET taken lost", "OK")
		a.Kill()
		b.LinkTo(a).Set(machinetest.Works)
		b.AwaitReply(acme, "SET changed newer", "OK")
		b.RequireReplies(shop, "SET taken newer", "OK")
		a.Start()
		a.AwaitReply(shop, "GET taken", "newer")
		a.WaitLog("this node has writes that the cluster lost")
		a.WaitLog("acme=8 shop=2")
		want := []string{
			"acme changed string written changed", "acme hash hash written unchanged", "acme list list written unchanged", "acme removed  removed unchanged",
			"acme set set written unchanged", "acme stream stream written unchanged", "acme timed string written unchanged", "acme zset zset written unchanged",
			"shop order string written unchanged", "shop taken string written changed",
		}
		if got := lostShown(meta, "data-1"); !slices.Equal(got, want) {
			t.Errorf("lost\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		if out := meta.MustCLI("lost", "list"); !strings.Contains(out, "acme=8,shop=2") {
			t.Errorf("lost list: %s", out)
		}
		for _, command := range []string{"status", "node list", "node show data-1", "group status"} {
			meta.RetryUntil("named by "+command, func(context.Context) error {
				out, stderr, err := meta.CLI(strings.Fields(command)...)
				out += stderr
				if err != nil || !strings.Contains(out, "holds 10 keys whose writes the cluster has lost: see atoll lost show data-1") {
					return errors.New(out)
				}
				return nil
			})
		}
		checkLostValues(t, meta, b, acme)
		if got := lostShown(meta, "data-1"); !slices.Equal(got, want) {
			t.Errorf("after a copy the list is\n%s", strings.Join(got, "\n"))
		}
		if out := meta.RequireExit("lost restore data-1", 0, "8 keys were restored, and 2 were skipped"); !strings.Contains(out, "taken") {
			t.Errorf("lost restore doesn't list a key that it has left: %s", out)
		}
		if out := meta.MustCLI("audit", "list", "--namespace", "shop", "--last", "1"); !strings.Contains(out, "1 x lost write back in namespace ") || !strings.Contains(out, "from data-1") {
			t.Errorf("the audit of the restore: %s", out)
		}
		b.RequireReplies(acme, "GET changed", "newer", "EXISTS removed", "0", "HMGET hash f g", "[lost 2]", "LRANGE list 0 -1", "[a b c]",
			"SCARD set", "2", "ZSCORE zset n", "2", "XLEN stream", "1", "GET timed", "lost", "GET kept", "1")
		b.RequireReplies(shop, "GET order", "lost", "GET taken", "newer", "EXISTS list", "0")
		if ttl, err := b.Do(t.Context(), acme, "TTL", "timed"); err != nil || ttl.(int64) < 9000 {
			t.Errorf("a key expires in %v s, %v", ttl, err)
		}
		meta.RequireExit("lost restore data-1", 0, ": 0 keys were restored, and 2 were skipped")
		meta.RequireExit("lost restore data-1 --namespace shop --overwrite", 0, ": 1 keys were restored, and none was skipped")
		meta.MustCLI("lost", "remove", "data-1")
		if out := meta.MustCLI("lost", "list"); strings.Contains(out, "data-1") {
			t.Errorf("removed, and still there: %s", out)
		}
	})
}
