package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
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
	expect := func(token, key, want string) {
		t.Helper()
		if got, err := primary.Do(t.Context(), token, "GET", key); err != nil || got != want {
			t.Errorf("%s is %v, %v; want %s", key, got, err, want)
		}
	}
	for flags, want := range map[string]string{
		"--into rescue": "name the namespace", "--namespace acme --into acme": "name a different target", "--namespace acme --into nowhere": "create it first",
	} {
		if _, stderr, err := meta.CLI(strings.Fields("lost restore data-1 " + flags)...); err == nil || !strings.Contains(stderr, want) {
			t.Errorf("%s: %v, %s", flags, err, stderr)
		}
	}
	if _, err := primary.Do(t.Context(), rescue, "SET", "timed", "mine"); err != nil {
		t.Fatal(err)
	}
	into := strings.Fields("lost restore data-1 --namespace acme --into rescue")
	out, stderr, err := meta.CLI(into...)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 5 || !strings.Contains(stderr, "7 lost writes were copied into rescue, and 1 were not") {
		t.Errorf("a copy beside a key of the destination: %v\n%s%s", err, out, stderr)
	}
	expect(rescue, "changed", "lost")
	expect(rescue, "timed", "mine")
	if out, stderr, err := meta.CLI(append(into, "--overwrite")...); err != nil {
		t.Errorf("a copy that overwrites: %v\n%s%s", err, out, stderr)
	}
	expect(rescue, "timed", "lost")
	expect(acme, "changed", "newer")
	expect(acme, "removed", "1")
	if n, err := primary.Do(t.Context(), rescue, "DBSIZE"); err != nil || n != int64(7) {
		t.Errorf("the destination has %v keys, %v; want acme's 7", n, err)
	}
}

// TestLostWrites kills a primary whose last writes no replica has, and promotes the replica. When the old primary is
// back, `atoll lost show` lists exactly the lost writes, and `atoll lost restore` restores the keys that haven't
// changed since.
func TestLostWrites(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	ctx := t.Context()
	meta := cluster.NewProcess(t, "meta")
	meta.Start()
	meta.WaitReady()
	a := meta.StartDataNode("--node-id", "data-1")
	a.WaitReady()
	b := meta.StartDataNode("--node-id", "data-2")
	b.WaitReady()
	acme, shop := meta.CreateNamespace("acme"), meta.CreateNamespace("shop")
	run := func(p *cluster.Process, token string, lines ...string) {
		t.Helper()
		for _, line := range lines {
			var args []any
			for word := range strings.FieldsSeq(line) {
				args = append(args, word)
			}
			if _, err := p.Do(ctx, token, args...); err != nil {
				t.Fatalf("%s: %v", line, err)
			}
		}
	}
	run(a, acme, "SET kept 1", "SET changed 1", "SET removed 1", "HSET hash f 1 g 2", "SET last 1")
	b.RetryUntil("level", func(ctx context.Context) error { _, err := b.Do(ctx, acme, "GET", "last"); return err })
	b.Kill()
	run(a, acme, "SET changed lost", "DEL removed", "HSET hash f lost", "RPUSH list a b c", "SADD set x y", "ZADD zset 1 m 2 n", "XADD stream 1-1 f v", "SET timed lost EX 10000")
	run(a, shop, "SET order lost", "SET taken lost")
	a.Kill()
	b.Start()
	// An earlier attempt may have succeeded although its response was lost.
	meta.RetryUntil("led by the other node", func(ctx context.Context) error {
		if g, _, err := meta.FirstGroupAndNodes(ctx); err != nil || g.Primary == "data-2" {
			return err
		}
		_, err := meta.Admin().Promote(ctx, 1, adminapi.Promote{Target: "data-2", AcceptLoss: true})
		return errors.Join(err, errors.New("it was asked for just now"))
	})
	b.RetryUntil("the primary", func(ctx context.Context) error { _, err := b.Do(ctx, acme, "SET", "changed", "newer"); return err })
	run(b, shop, "SET taken newer")
	a.Start()
	a.RetryUntil("following", func(ctx context.Context) error {
		if got, err := a.Do(ctx, shop, "GET", "taken"); err != nil || got != "newer" {
			return errors.Join(err, fmt.Errorf("it has %v", got))
		}
		return nil
	})
	a.WaitLog("this node has writes that the cluster lost")
	if log := a.Log(); !strings.Contains(log, "acme=8 shop=2") {
		t.Error("the log doesn't say what was lost of whom")
	}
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
			if out += stderr; err != nil || !strings.Contains(out, "holds 10 keys whose writes the cluster has lost: see atoll lost show data-1") {
				return errors.New(out)
			}
			return nil
		})
	}
	checkLostValues(t, meta, b, acme)
	if got := lostShown(meta, "data-1"); !slices.Equal(got, want) {
		t.Errorf("after a copy the list is\n%s", strings.Join(got, "\n"))
	}
	out, stderr, err := meta.CLI("lost", "restore", "data-1")
	if err != nil || !strings.Contains(stderr, "8 keys were restored, and 2 were left") || !strings.Contains(out, "taken") {
		t.Errorf("restore: %v\n%s%s", err, out, stderr)
	}
	if out := meta.MustCLI("audit", "list", "--namespace", "shop", "--last", "1"); !strings.Contains(out, "1 x lost write back in namespace ") || !strings.Contains(out, "from data-1") {
		t.Errorf("the audit of the restore: %s", out)
	}
	for _, c := range []struct{ token, command, want string }{
		{acme, "GET changed", "newer"}, {acme, "EXISTS removed", "0"}, {acme, "HGET hash f", "lost"}, {acme, "HGET hash g", "2"}, {acme, "LRANGE list 0 -1", "[a b c]"},
		{acme, "SCARD set", "2"}, {acme, "ZSCORE zset n", "2"}, {acme, "XLEN stream", "1"}, {acme, "GET timed", "lost"}, {acme, "GET kept", "1"},
		{shop, "GET order", "lost"}, {shop, "GET taken", "newer"}, {shop, "EXISTS list", "0"},
	} {
		var args []any
		for word := range strings.FieldsSeq(c.command) {
			args = append(args, word)
		}
		if got, err := b.Do(ctx, c.token, args...); err != nil || fmt.Sprint(got) != c.want {
			t.Errorf("%s: %v, %v, want %s", c.command, got, err, c.want)
		}
	}
	if ttl, err := b.Do(ctx, acme, "TTL", "timed"); err != nil || ttl.(int64) < 9000 {
		t.Errorf("a key runs out in %v s, %v", ttl, err)
	}
	if _, stderr, err = meta.CLI("lost", "restore", "data-1"); err != nil || !strings.Contains(stderr, ": 0 keys were restored, and 2 were left") {
		t.Errorf("again: %v, %s", err, stderr)
	}
	if _, stderr, err = meta.CLI("lost", "restore", "data-1", "--namespace", "shop", "--overwrite"); err != nil || !strings.Contains(stderr, ": 1 keys were restored, and 0 were left") {
		t.Errorf("insisting: %v, %s", err, stderr)
	}
	meta.MustCLI("lost", "remove", "data-1")
	if out := meta.MustCLI("lost", "list"); strings.Contains(out, "data-1") {
		t.Errorf("removed, and still there: %s", out)
	}
}
