package integration

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// NAMESPACE ADD chooses a group as `ns create` does, whichever node gets the command. The other subcommands reach a
// namespace in any group.
func TestNamespaceCommandWithSeveralGroups(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 1, 1)
	meta := groups[0].Meta
	for _, owner := range groups {
		for _, g := range groups {
			g.Update(adminapi.UpdateGroup{Draining: new(g != owner)})
		}
		for _, entry := range groups {
			name := fmt.Sprintf("in-%d-through-%d", owner.ID, entry.ID)
			admin, secret := openSession(t, entry.Nodes[0], meta.AdminToken()), "the-secret-of-"+name
			admin.expect("NAMESPACE ADD "+name+" "+secret, "OK", "NAMESPACE GET *", name)
			if ns, err := meta.Admin().Namespace(t.Context(), name); err != nil || ns.Group != owner.ID {
				t.Fatalf("%s is in group %d: %v", name, ns.Group, err)
			}
			openSession(t, entry.Nodes[0], secret).expect("SET k "+name, "OK")
			admin.expect("NAMESPACE SET "+name+" new-"+secret, "OK")
			openSession(t, entry.Nodes[0], "new-"+secret).expect("GET k", name)
			admin.expect("NAMESPACE DEL "+name, "OK")
			openSession(t, entry.Nodes[0], "").expect("AUTH new-"+secret, "-WRONGPASS")
		}
	}
	groups[1].Update(adminapi.UpdateGroup{Draining: new(true)})
	openSession(t, groups[0].Nodes[0], meta.AdminToken()).expect("NAMESPACE ADD late the-secret-of-late", "-ERR no group accepts new namespaces")
}

// The refused start changes nothing: without the flag, the node is back in its group with its data.
func TestDataDirectoryStaysInItsGroup(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	s := cluster.StartServer(t)
	second := s.AddGroup(t, 1, nil)
	node, token := second.Nodes[0], second.CreateNamespace("acme")
	openSession(t, node, token).expect("SET k v", "OK")
	node.Stop()
	node.Args = []string{"--join", s.ClusterAddr, "--group", "1"}
	node.Start()
	node.WaitFailure("belongs to group 2, not 1")
	if first, err := s.Admin().Group(t.Context(), 1); err != nil || len(first.Members) != 1 {
		t.Errorf("group 1 is %+v, %v", first, err)
	}
	node.Args = node.Args[:2]
	node.Restart()
	untilValue(second.Primary(), token, "k", "v")
}
