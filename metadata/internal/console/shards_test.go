package console

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestShardIsShownAndMoved(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.addTwoGroups()
		b := n.signIn("")
		b.Get("/new-namespace").Submit("name", "acme", "shards", "257").Want(http.StatusUnprocessableEntity, "from 1 to 256").
			Submit("shards", "2", "group", "1").Want(http.StatusOK)
		id := n.namespace("acme").Shards[1].ID
		b.Get("/namespaces/acme").Want(http.StatusOK, "Not reported by its primary")
		b.Get("/namespaces/acme/move").Want(http.StatusNotFound, "several shards")

		n.fakeProblem("shard_large", fmt.Sprint("namespace acme shard ", id))
		overview := b.Get("/").Want(http.StatusOK, fmt.Sprint("shard ", id))
		// The groups have no running nodes, so the API's refusal shows which shard the form has named.
		b.Get(linksIn(overview.ByID("verdict"), "button")[0]).Want(http.StatusOK, "8192–16383").
			Submit("to", "2").Want(http.StatusConflict, fmt.Sprintf("Shard %d of namespace", id))

		_, err := n.raft.Propose(t.Context(), &raftfsm.RequestMoves{Moves: []raftfsm.MoveOrder{{NamespaceID: id, Target: 2}}}, consensus.ProposeOptions{})
		n.must(err)
		b.Get("/namespaces/acme/settings").Want(http.StatusOK, "move to 2")
		b.Get(fmt.Sprint("/namespaces/acme/move/cancel?shard=", id)).Submit().Want(http.StatusSeeOther)
		if m := n.namespace("acme").Shards[1].Move; m.State != adminapi.MoveCancelled {
			t.Errorf("the move is %+v", m)
		}

		n.fakeReplies(map[string]string{"/v1/namespaces/acme": `{"name":"acme","shards":[{"id":7,"usage":{"keys":321,"percent_of_hard":{"keys":64}}},{"id":8}]}`})
		b.Get("/namespaces/acme").Want(http.StatusOK, "321", "Keys: 64%")
	})
}

func TestLimitThatEvictsFromOneShardNeedsConfirmation(t *testing.T) {
	n := adminapi.Namespace{Usage: &adminapi.NamespaceUsage{Keys: new(uint64(60))}, Shards: []adminapi.Shard{
		{LastSlot: 8191, Usage: &adminapi.ShardUsage{Keys: 60}}, {FirstSlot: 8192, LastSlot: 16383, Usage: &adminapi.ShardUsage{}},
	}}
	in := adminapi.UpdateNamespace{Eviction: "allkeys-lru", Limits: map[string]*adminapi.SetLimit{}}
	for _, use := range limitUses(n) {
		in.Limits[use.Name] = &adminapi.SetLimit{}
	}
	for hard, want := range map[uint64]bool{100: true, 120: false} {
		if in.Limits["keys"].Hard = hard; mayDeleteKeys(n, in) != want {
			t.Errorf("a limit of %d keys: want %t", hard, want)
		}
	}
}

func TestCancellingSplitNamesTheWholeReshard(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		b := n.signIn("")
		const split = `"move":{"state":"running","split":{}}`
		for query, fields := range map[string]string{"": split, "?shard=7": `"shards":[{"id":7,` + split + `},{"id":8}]`} {
			n.fakeReplies(map[string]string{"/v1/namespaces/acme": `{"name":"acme",` + fields + `}`})
			if p := b.Get("/namespaces/acme/move/cancel"+query).Want(http.StatusOK, "cancels the whole reshard"); strings.Contains(p.Body, "applies only to") {
				t.Errorf("%q: the form claims to affect one shard", query)
			}
		}
	})
}

func TestUndoOfFlushOfSomeSlotsSaysSo(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		b := n.signIn("")
		n.fakeReplies(map[string]string{"/v1/namespaces/acme/flushes": `{"flushes":[{"id":5,"slots":8192,"databases":[{"keys":3}]}]}`})
		b.Get("/namespaces/acme/flushes/5/undo").Want(http.StatusOK, "only 8192 of the 16384 slots")
	})
}

func TestPageOfKeysMergesStepsFromSeveralShards(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		b := n.signIn("")
		n.interceptAPI(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case !strings.HasSuffix(r.URL.Path, "/keys"):
				n.api.ServeHTTP(w, r)
			case r.URL.Query().Get("after") == "":
				fmt.Fprint(w, `{"folders":[{"text":"cart:","bytes":5},{"text":"user:","bytes":5}],"next":"8.x"}`)
			default:
				fmt.Fprint(w, `{"folders":[{"text":"user:","bytes":5},{"text":"visit:","bytes":6}]}`)
			}
		})
		body := b.Get("/namespaces/acme/keys").Want(http.StatusOK, "cart:", "visit:").Body
		if got, once := strings.Count(body, "user%3A"), strings.Count(body, "cart%3A"); got != once || once == 0 {
			t.Errorf("%d links to a folder in two shards, and %d to a folder in one", got, once)
		}
	})
}
