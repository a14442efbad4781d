package admin

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// recordChangesAroundAcme records changes in and around the namespace acme, and returns its owner's token. Every text that the owner
// must not see contains "hidden".
func (w *world) recordChangesAroundAcme() string {
	by := func(actor, source string, c raftfsm.Command) uint64 {
		w.t.Helper()
		result, err := w.Propose(w.t.Context(), c, consensus.ProposeOptions{Actor: actor, Source: source})
		w.succeeds(err)
		return result.NamespaceID
	}
	operator := func(c raftfsm.Command) uint64 { return by("hidden-token", "hidden:1", c) }
	create := func(namespace uint64, label string) raftfsm.Command {
		hash := consensus.HashSecret(w.fsm.State().Cluster().TokenKey, label)
		return &raftfsm.CreateToken{NamespaceID: namespace, Token: raftfsm.NewToken{ID: "reused", Label: label, Hash: hash, Role: atollpb.Role_ROLE_READ_WRITE}}
	}
	reused := raftfsm.TokenRef{ID: "reused"}

	earlier := operator(&raftfsm.CreateNamespace{Name: "acme"})
	operator(create(earlier, "hidden-1"))
	operator(&raftfsm.DeleteNamespace{ID: earlier})
	rival := operator(&raftfsm.CreateNamespace{Name: "hidden-rival"})
	acme := operator(&raftfsm.RestoreNamespace{Source: "hidden-rival", SourceID: rival, Name: "acme"})
	owner := w.addToken("acme", atollpb.Role_ROLE_OWNER)
	operator(create(rival, "hidden-2"))
	operator(&raftfsm.RevokeToken{TokenRef: reused})
	by(owner, "own:1", create(acme, "app"))
	by(owner+"@hidden-node", "own:2", &raftfsm.RevokeToken{TokenRef: reused})
	for _, flush := range []raftfsm.Flushes{{TokenID: "reused", Source: "own:3"}, {TokenID: "hidden-token", Source: "hidden:2"}} {
		flush.NamespaceID = acme
		by("hidden-node", "", &raftfsm.RecordFlushes{Flushes: []raftfsm.Flushes{flush, {NamespaceID: rival, Count: 1, TokenID: "hidden", Source: "hidden:3"}}})
	}
	operator(create(rival, "hidden-3"))
	operator(&raftfsm.UpdateToken{TokenRef: reused, SetLabel: true, Label: "hidden-4"})
	w.setTeam("acme", "hidden-team")
	operator(&raftfsm.RestoreNamespace{Source: "acme", SourceID: acme, Name: "hidden-copy"})
	by("user:hidden@example.com", "hidden:4", &raftfsm.RecordAccess{NamespaceID: acme, What: "read keys"})
	operator(&raftfsm.UpdateNamespace{ID: acme, Suspended: raftfsm.On})
	return owner
}

func TestP6OwnerAudit(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		owner := w.recordChangesAroundAcme()
		read := func(token, actor string) (list adminapi.AuditList, text string) {
			list, err := w.clientFor(token).AuditPage(t.Context(), adminapi.AuditFilter{Namespace: "acme", AsOwner: true, Actor: actor})
			w.succeeds(err)
			encoded, _ := json.Marshal(list)
			return list, string(encoded)
		}
		list, text := read(owner, "")
		if strings.Contains(text, "hidden") || !strings.Contains(text, "own:3") {
			t.Errorf("the owner sees %s", text)
		}
		var got []string
		for _, r := range list.Records {
			got = append(got, strings.TrimSpace(r.Action+" "+r.Actor+" "+r.Source+r.Hash+r.Previous))
		}
		want := "restore-namespace operator, create-token cluster, create-token " + owner + " own:1, revoke-token " + owner + " own:2, " +
			"record-flushes cluster, record-flushes cluster, restore-namespace operator, access-data person, update-namespace operator"
		if strings.Join(got, ", ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
		for actor, want := range map[string]int{owner: 2, "app": 1, "hidden-4": 0, "hidden-token": 0, "hidden-node": 0, "hidden@example.com": 0} {
			if list, text := read(owner, actor); len(list.Records) != want {
				t.Errorf("by %s, want %d records: %s", actor, want, text)
			}
		}
		if _, text := read(adminSecret, ""); !strings.Contains(text, "hidden-team") {
			t.Errorf("an admin sees only %s", text)
		}
		w.overflowAuditLog()
		if list, text := read(owner, ""); list.DroppedBefore == nil {
			t.Errorf("the owner isn't told about dropped records: %s", text)
		}
	})
}
