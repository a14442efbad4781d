package console

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// startUnevenGroups starts two groups of two nodes, with four namespaces in the first.
func startUnevenGroups(t *testing.T) *cluster.Group {
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 2, 2)
	first := groups[0]
	for _, g := range groups {
		g.AwaitInSync()
	}
	for _, name := range []string{"acme", "billing", "catalog", "delivery"} {
		_, err := first.Primary().Do(t.Context(), first.CreateNamespace(name), "SET", "key", strings.Repeat("x", 1<<20))
		cluster.Must(t, err)
	}
	cluster.WaitFor(t, func() bool {
		plan, _ := first.Meta.Admin().Balance(t.Context(), adminapi.PlanMoves{}, adminapi.DryRun())
		return len(plan.Moves) == 2
	})
	return first
}

func TestHTTPPlacementForms(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	g := startUnevenGroups(t)
	admin, b := g.Meta.Admin(), httpSignIn(t, g.Meta, g.Meta.AdminToken())
	dryRun := func(path string, changes ...string) *webtest.Page {
		action, values := b.Get(path).Form(changes...)
		values.Set("dry_run", "true")
		return b.Post(action, values)
	}
	awaitPlacement := func(name, want string) {
		cluster.WaitFor(t, func() bool {
			n, _ := admin.Namespace(t.Context(), name)
			return fmt.Sprint(len(n.Shards), n.Groups()) == want
		})
	}
	primary := g.AwaitInSync()
	replica := g.IDs[1-primary]
	balance := dryRun("/balance", "moves_max", "1").Want(http.StatusOK, "1 move would", "acme")
	drain := dryRun("/groups/1/drain").Want(http.StatusOK, "4 moves would")
	split := dryRun("/namespaces/acme/split", "shards", "4", "groups", "2").Want(http.StatusOK, "12288–16383")
	switchover := dryRun("/groups/1/promote").Want(http.StatusOK, replica+" would replace")
	switchover.Submit("accept_loss", "true").Want(http.StatusUnprocessableEntity, "Type group 1")
	out, warning, err := g.Meta.CLI("group", "set-primary", "1", "--dry-run", "--accept-loss", "--insist")
	if err != nil || !strings.Contains(warning, "may be lost") || !strings.HasSuffix(out, replica+"\n") {
		t.Errorf("the dry run printed %q and %q: %v", out, warning, err)
	}
	group, err := admin.Group(t.Context(), 1)
	cluster.Must(t, err)
	if group.Draining || group.Promotion != nil || group.Primary == replica {
		t.Fatalf("dry runs have changed the group: %+v", group)
	}

	balance.Submit().WantRedirect("/")
	awaitPlacement("acme", "0 [2]")
	if list := webtest.Text(b.Get("/namespaces?sort=group").ByID("list")); strings.Index(list, "acme") < strings.Index(list, "delivery") {
		t.Errorf("by group: %s", list)
	}
	drain.Submit().WantRedirect("/")
	awaitPlacement("delivery", "0 [2]")
	split.Submit("confirm", "acme").Want(http.StatusSeeOther)
	awaitPlacement("acme", "4 [2]")
	b.Get("/groups/1/drain/undo").Submit().WantRedirect("/")
	switchover.Submit().WantRedirect("/")
	g.Await("switching over", func(s adminapi.GroupStatus) bool { return s.Primary == replica && !s.Draining })
}

// TestHTTPDrainNode drains a server that is both the primary and the metadata leader.
func TestHTTPDrainNode(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	d := cluster.Declare(t, "server", 3, 0)
	d.StartAll()
	first := d.Metas[0]
	admin, b := first.Admin(), httpSignIn(t, first, first.AdminToken())
	var group adminapi.GroupStatus
	awaitInSync := func(members int) {
		cluster.WaitFor(t, func() bool {
			group, _ = admin.Group(t.Context(), 1)
			return len(group.InSync) == members
		})
	}
	awaitInSync(3)
	id := group.Primary
	path := "/data-nodes/" + id
	first.MustCLI("meta", "transfer", id)
	cluster.WaitFor(t, func() bool { return strings.Contains(b.Get(path+"/drain").Body, "would become the primary") })
	b.Get(path+"/drain").Want(http.StatusOK, "would become the metadata leader").Submit().WantRedirect(path).Follow().Want(http.StatusOK, "shows it as a replica", "Stop draining")
	awaitInSync(2)
	service, err := admin.Cluster(t.Context())
	cluster.Must(t, err)
	if group.Primary == id || service.LeaderID == id {
		t.Errorf("after the drain of %s, the primary is %s and the leader is %s", id, group.Primary, service.LeaderID)
	}
	b.Get(path + "/drain/undo").Submit().WantRedirect(path)
	awaitInSync(3)
}

func TestBrowserPlacementForms(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	g := startUnevenGroups(t)
	b := newBrowser(t, g.Meta)
	b.signIn(g.Meta.AdminToken())
	for name, path := range map[string]string{
		"groups": "/", "balance": "/balance", "drain": "/groups/1/drain", "undo-drain": "/groups/1/drain/undo",
		"promote": "/groups/1/promote", "split": "/namespaces/acme/split", "by-size": "/namespaces?sort=bytes",
		"drain-node": "/data-nodes/" + g.IDs[0] + "/drain", "node-actions": "/data-nodes/" + g.IDs[0],
	} {
		b.open(path)
		b.checkAppearance(name)
	}
	b.open("/balance")
	b.follow("Dry run")
	browserWant(b, "planned moves", browserEval[int](b, `document.querySelectorAll("#dry-run tbody tr").length`), 2)
}
