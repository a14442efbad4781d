package store_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// awayAndBack moves the namespace to another store, writes to it there, and moves it back. Unless drop is true, the
// second move finds the stale copy still in its grace period, and replaces it.
func awayAndBack(t *testing.T, home *store.Store, drop bool, change func(*store.Tx)) {
	away := storetest.Open(t)
	out := &storeMove{t: t, id: 10, from: home, to: away}
	out.begin()
	out.rows()
	out.seal()
	out.arrive()
	if drop {
		out.drop()
	}
	write(t, away, tenant, change)
	for _, step := range (&storeMove{t: t, id: 11, from: away, to: home}).steps() {
		step()
	}
}

// The sorted set comes back with the same version and number of members, but half of them are others.
func TestMoveBackForgetsRanks(t *testing.T) {
	for _, drop := range []bool{false, true} {
		home, m := storetest.Open(t), &ranked{rng: rand.New(rand.NewPCG(4, 2))}
		write(t, home, tenant, func(tx *store.Tx) {
			for i := range 4000 {
				m.flip(tx, fmt.Sprintf("%06d", i))
			}
			m.save(tx)
		})
		ask := func() {
			for range 20 {
				read(home, tenant, func(tx *store.Tx) { m.ask(t, tx) })
			}
		}
		ask()
		if sets, _, _ := home.Ranked(); sets != 1 {
			t.Fatalf("%d sets have a rank index before the move", sets)
		}
		awayAndBack(t, home, drop, func(tx *store.Tx) {
			for i, name := range slices.Clone(m.names[:2000]) {
				m.flip(tx, name)
				m.flip(tx, fmt.Sprintf("%06d", 6000+i))
			}
			m.save(tx)
		})
		if sets, bytes, _ := home.Ranked(); sets != 0 || bytes != 0 {
			t.Errorf("drop %t: %d rank indexes of %d bytes have outlived the copy", drop, sets, bytes)
		}
		ask()
	}
}

// A session may be idle between WATCH and EXEC for as long as the namespace is in another group.
func TestMoveBackChangesWatchedKeys(t *testing.T) {
	for _, drop := range []bool{false, true} {
		home, key := storetest.Open(t), []byte("k")
		var before, after store.Watched
		read(home, tenant, func(tx *store.Tx) { before.Watch(tx, tx.DB(0), key, 0) })
		awayAndBack(t, home, drop, func(tx *store.Tx) { tx.Put(tx.DB(0), key, str("v")) })
		read(home, tenant, func(tx *store.Tx) {
			if after.Watch(tx, tx.DB(0), key, 0); !before.Changed(tx) || after.Changed(tx) {
				t.Errorf("drop %t: changed since before the moves: %t; since after them: %t", drop, before.Changed(tx), after.Changed(tx))
			}
		})
	}
}
