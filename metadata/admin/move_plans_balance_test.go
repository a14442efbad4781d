package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// unevenWorld has the namespaces a to d of 1 GiB each in group 1, and an empty group 2.
type unevenWorld struct {
	*world
	source, target *control.Report
	ahead          time.Duration // Of the API's clock.
	loads          []*atollpb.ShardLoad
	whilePlanning  func() // Called once.
}

func newUnevenWorld(t *testing.T, format uint64) *unevenWorld {
	w := &unevenWorld{world: newWorldOf(t, format)}
	w.source, w.target = w.addMoveTarget()
	for _, name := range []string{"a", "b", "c", "d"} {
		id := w.must(&raftfsm.CreateNamespace{Name: name}).NamespaceID
		w.source.NamespaceUses = append(w.source.NamespaceUses, &atollpb.NamespaceUse{NamespaceId: id, Bytes: 1 << 30})
		w.source.Bytes += 1 << 30
	}
	w.configure = func(c *Config) {
		c.Now = func() time.Time { return time.Now().Add(w.ahead) }
		c.ShardLoads = func(context.Context, []uint64) ([]*atollpb.ShardLoad, error) {
			if w.whilePlanning != nil {
				w.whilePlanning()
				w.whilePlanning = nil
			}
			return w.loads, nil
		}
	}
	w.serve(0)
	return w
}

// wantPlan checks the names that a balance moves, and a part of its notes and reasons.
func (w *unevenWorld) wantPlan(in adminapi.PlanMoves, names, text string, options ...adminapi.Option) {
	w.t.Helper()
	plan, err := w.client.Balance(w.t.Context(), in, options...)
	var got []string
	for _, m := range plan.Moves {
		got = append(got, m.Namespace)
	}
	if err != nil || strings.Join(got, " ") != names || !strings.Contains(fmt.Sprint(plan), text) {
		w.t.Errorf("got %+v, %v; want moves of %q, and %q", plan, err, names, text)
	}
}

func (w *unevenWorld) requestMove(name string) raftfsm.MoveRef {
	w.must(&raftfsm.RequestMoves{Moves: []raftfsm.MoveOrder{{NamespaceID: w.State().NamespaceByName(name).Id, Target: 2}}})
	return raftfsm.MoveRefOf(w.State().NamespaceByName(name))
}

func (w *unevenWorld) completeMove(name string) {
	ref := w.requestMove(name)
	move := w.must(&raftfsm.OpenMove{MoveRef: ref}).Revision
	w.must(&raftfsm.ChangeMove{
		NodeID: "p2", GroupID: 2, Epoch: w.State().Group(2).Epoch, MetadataHistoryID: "mh1",
		NamespaceID: ref.NamespaceID, MoveID: move, Change: atollpb.MoveChange_MOVE_CHANGE_SWITCH,
	})
	w.source.Bytes -= 1 << 30
}

func TestBalanceNeedsAllSizes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for want, harm := range map[string]func(*unevenWorld){
			`"p2", is not reporting`:     func(w *unevenWorld) { w.target.Live = false },
			`"p2", has not reported to`:  func(w *unevenWorld) { w.target.State = atollpb.NodeState_NODE_STATE_UNSPECIFIED },
			`"p2", is not serving`:       func(w *unevenWorld) { w.target.State = atollpb.NodeState_NODE_STATE_LOADING },
			"that it has not listed yet": func(w *unevenWorld) { w.source.NamespaceUses = w.source.NamespaceUses[1:] },
			"the size of shard":          func(w *unevenWorld) { w.createWithShards(adminapi.CreateNamespace{Name: "new", Shards: 2}) },
			`the size of namespace "a"`: func(w *unevenWorld) {
				w.target.ViewRevision = w.State().Revision()
				w.completeMove("a")
			},
		} {
			w := newUnevenWorld(t, 5)
			harm(w)
			w.refusedWith(want, func() error {
				_, err := w.client.Balance(t.Context(), adminapi.PlanMoves{})
				return err
			})
		}
	})
}

func TestBalancePinsForADay(t *testing.T) {
	for name, move := range map[string]func(*unevenWorld){
		"failed": func(w *unevenWorld) { w.must(&raftfsm.AbortMove{MoveRef: w.requestMove("a"), Final: true}) },
		"cancelled": func(w *unevenWorld) {
			w.must(&raftfsm.CancelMoves{NamespaceIDs: []uint64{w.requestMove("a").NamespaceID}})
		},
		"done": func(w *unevenWorld) {
			w.completeMove("a")
			huge := w.must(&raftfsm.CreateNamespace{Name: "huge", Group: 2}).NamespaceID
			w.target.NamespaceUses = []*atollpb.NamespaceUse{w.source.NamespaceUses[0], {NamespaceId: huge, Bytes: 9 << 30}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				w := newUnevenWorld(t, 4)
				move(w)
				instead := "b"
				if name == "done" {
					instead = ""
				}
				w.ahead = 23 * time.Hour
				w.wantPlan(adminapi.PlanMoves{MovesMax: 1}, instead, "less than a day ago: 1", adminapi.DryRun())
				w.ahead = 25 * time.Hour
				w.wantPlan(adminapi.PlanMoves{MovesMax: 1}, "a", "")
			})
		})
	}
}

func TestBalanceUsesTheLastHour(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newUnevenWorld(t, 5)
		w.source.Bytes = 0
		for _, use := range w.source.NamespaceUses {
			use.Bytes = 0
			use.CommandsPerSecond = 1e6
		}
		for _, tt := range []struct {
			minutes, commands, executionNs uint64 // Of c, and of d.
			names, text                    string
		}{
			{9, 1e9, 1e12, "", "sizes alone"},
			{60, 3600, 1e9, "", ""},
			{60, 1e9, 0, "c", "share of commands"},
			{10, 1, 1e12, "c", "share of execution time"},
		} {
			w.loads = nil
			for _, use := range w.source.NamespaceUses[2:] {
				w.loads = append(w.loads, &atollpb.ShardLoad{ShardId: use.NamespaceId, Commands: tt.commands, ExecutionNs: tt.executionNs, CoveredMs: tt.minutes * 60_000})
			}
			w.wantPlan(adminapi.PlanMoves{}, tt.names, tt.text, adminapi.DryRun())
		}
	})
}

func TestPlanMarksUnknownLoad(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newUnevenWorld(t, 5)
		for minutes, unknown := range map[uint64]bool{9: true, 10: false} {
			w.loads = []*atollpb.ShardLoad{{ShardId: w.source.NamespaceUses[0].NamespaceId, CoveredMs: minutes * 60_000}}
			plan, err := w.client.Balance(t.Context(), adminapi.PlanMoves{}, adminapi.DryRun())
			if err != nil || len(plan.Moves) == 0 || plan.Moves[0].LoadUnknown != unknown {
				t.Errorf("%d minutes: got %+v, %v; want load_unknown %v", minutes, plan, err, unknown)
			}
		}
	})
}

func TestOverlappingBalances(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newUnevenWorld(t, 5)
		w.whilePlanning = func() { w.requestMove("d") }
		w.wantPlan(adminapi.PlanMoves{MovesMax: 1}, "", "maximum of 1: 1", adminapi.WithIdempotencyKey("the-overtaken-request"))
		key := adminapi.WithIdempotencyKey("the-same-key-twice")
		w.wantPlan(adminapi.PlanMoves{}, "a", "", key)
		w.wantPlan(adminapi.PlanMoves{}, "", "")
		w.target.Live = false
		w.wantPlan(adminapi.PlanMoves{}, "a", "", key)
	})
}

func TestPagesInTheOrderOfGroups(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newUnevenWorld(t, 5)
		w.completeMove("a")
		w.completeMove("c")
		var names []string
		query := adminapi.NamespaceQuery{Sort: adminapi.SortGroup, Limit: 2}
		for range 3 {
			page, err := w.client.NamespacePage(t.Context(), query)
			if err != nil {
				t.Fatal(err)
			}
			for _, n := range page.Namespaces {
				names = append(names, n.Name)
			}
			query.After = page.Next
		}
		if !slices.Equal(names, []string{raftfsm.DefaultNamespace, "b", "d", "a", "c"}) || query.After != "" {
			t.Errorf("got %v, and then %q", names, query.After)
		}
		query.After = "b"
		w.refusedWith("GROUP/NAME", func() error {
			_, err := w.client.NamespacePage(t.Context(), query)
			return err
		})
	})
}
