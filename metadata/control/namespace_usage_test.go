package control

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A node's stored usage statistics are bounded by the current metadata, however many tokens are created and revoked.
func TestUsesOfWhatIsGoneAreForgotten(t *testing.T) {
	fsm, apply := newCluster(t)
	token := func(id string) raftfsm.NewToken {
		hash := make([]byte, raftfsm.HashBytes)
		copy(hash, id)
		return raftfsm.NewToken{ID: id, Hash: hash, Role: atollpb.Role_ROLE_READ_ONLY}
	}
	c := New(Config{})
	take := func(tokens []string, begin bool) *nodeUsage {
		r := &atollpb.NodeReport{NodeId: "n", Incarnation: "i", UsesBegin: begin}
		for _, id := range tokens {
			r.TokenUses = append(r.TokenUses, &atollpb.TokenUse{TokenId: id})
		}
		u := c.accumulateUsage(fsm.State(), r)
		c.reports["n"] = receivedReport{report: r, uses: u}
		if len(r.TokenUses) != 0 {
			t.Fatal("the report keeps its uses")
		}
		return u
	}
	id := apply(&raftfsm.CreateNamespace{Name: "a", Tokens: []raftfsm.NewToken{token("kept")}}).NamespaceID
	take([]string{"kept", "never-there"}, false)
	for i := range 3 * sweepMin {
		name := fmt.Sprint("t", i)
		apply(&raftfsm.CreateToken{NamespaceID: id, Token: token(name)})
		u := take([]string{name}, false)
		apply(&raftfsm.RevokeToken{TokenRef: raftfsm.TokenRef{ID: name}})
		if len(u.tokens) > sweepMin {
			t.Fatalf("%d tokens are kept, of which one is there", len(u.tokens))
		}
		if u.tokens["kept"] == nil || u.tokens["never-there"] != nil {
			t.Fatal("the tokens that are kept")
		}
	}
	if u := take(nil, true); len(u.tokens) != 0 {
		t.Errorf("after a start of the node %d tokens are kept", len(u.tokens))
	}
	c.reports["n"] = receivedReport{report: &atollpb.NodeReport{NodeId: "n", Incarnation: "wiped"}, uses: take([]string{"kept"}, false)}
	if u := take(nil, false); len(u.tokens) != 0 {
		t.Error("uses of another disk are kept")
	}
}

func TestOnlyIdleUsesAreEncoded(t *testing.T) {
	for _, c := range []struct {
		use     *atollpb.NamespaceUse
		encoded bool
	}{
		{&atollpb.NamespaceUse{NamespaceId: 7, Keys: 3, OverSoft: []string{"keys"}}, true},
		{&atollpb.NamespaceUse{NamespaceId: 7, Keys: 3, Shards: []*atollpb.ShardUse{{ShardId: 8, Keys: 3}}}, false},
		{&atollpb.NamespaceUse{NamespaceId: 7, Connections: 1}, false},
		{&atollpb.NamespaceUse{NamespaceId: 7, CommandsPerSecond: 1}, false},
	} {
		stored := storeUse(c.use)
		if encoded := stored.message == nil; encoded != c.encoded || !proto.Equal(stored.load(), c.use) {
			t.Errorf("%v is loaded as %v, and encoded is %t", c.use, stored.load(), encoded)
		}
	}
}
