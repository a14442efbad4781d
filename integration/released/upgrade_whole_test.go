package released

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// The current program keeps a collection that is written as a whole in one row, beyond the limits of earlier releases. They read and
// edit such rows, as a replica and after a return.
func TestUpgradeWithWholeValues(t *testing.T) {
	if !*upgrades {
		t.Skip("needs -upgrade: it builds the released program")
	}
	forEachWayBack(t, upgradeWithWholeValues)
}

func upgradeWithWholeValues(t *testing.T, r release) {
	const elements = 1000
	types := []struct {
		key, add, length string
		element          func(i int) []any
		read             []any
		want             string
	}{
		{"h", "HSET", "HLEN", func(i int) []any { return []any{fmt.Sprint("m", i), i} }, []any{"HGET", "h", "m777"}, "777"},
		{"s", "SADD", "SCARD", func(i int) []any { return []any{fmt.Sprint("m", i)} }, []any{"SISMEMBER", "s", "m777"}, "1"},
		{"z", "ZADD", "ZCARD", func(i int) []any { return []any{-i, fmt.Sprint("m", i)} }, []any{"ZREVRANK", "z", "m777"}, "777"},
		{"l", "RPUSH", "LLEN", func(i int) []any { return []any{fmt.Sprint("m", i)} }, []any{"LINDEX", "l", 777}, "m777"},
	}
	old := r.build(t)
	m := newMixed(t, old, r.format)
	m.meta[0].MustCLI("ns", "update", "tenant", "--durability", "replicated")
	await := func(p *cluster.Process, want string, args ...any) {
		t.Helper()
		p.RetryUntil(fmt.Sprint(args[:2], " answers ", want), func(ctx context.Context) error {
			got, err := p.Do(ctx, m.token, args...)
			if err == nil && fmt.Sprint(got) != want {
				err = fmt.Errorf("got %v", got)
			}
			return err
		})
	}
	goBack := func(p *cluster.Process) {
		p.Stop()
		p.Program = old
		p.Restart()
		m.check()
	}
	for _, p := range m.data {
		m.upgrade(p)
	}
	at := slices.IndexFunc(m.data, func(p *cluster.Process) bool {
		role, err := p.Redis(m.token).Do(t.Context(), "ROLE").Slice()
		cluster.Must(t, err)
		return role[0] == "master"
	})
	primary, replica := m.data[at], m.data[1-at]
	goBack(replica)

	for _, typ := range types {
		args := []any{typ.add, "new"}
		for i := range elements {
			args = append(args, typ.element(i)...)
		}
		await(primary, fmt.Sprint(elements), args...)
		await(primary, "OK", "RENAME", "new", typ.key)
		await(replica, typ.want, typ.read...)
		await(replica, "listpack", "OBJECT", "ENCODING", typ.key) // That is how a release shows that the value is one row.
	}
	goBack(primary)
	for _, typ := range types {
		await(primary, typ.want, typ.read...)
		_, err := primary.Do(t.Context(), m.token, append([]any{typ.add, typ.key}, typ.element(elements)...)...)
		cluster.Must(t, err)
		for _, p := range m.data {
			await(p, fmt.Sprint(elements+1), typ.length, typ.key)
			await(p, typ.want, typ.read...)
		}
	}
}
