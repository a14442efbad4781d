package lostchange

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/recovery/branchdiff"
	"github.com/atolldb/atoll/metadata/internal/recovery/witness"
	"github.com/atolldb/atoll/metadata/internal/region/lockout"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	shopID = 2
	never  = 0
	soon   = 5000
	late   = 9000
	gone   = -1
)

var errCrash = errors.New("the node has crashed")

// branch is a state machine without Raft. Its clock is far behind that of the promotion.
type branch struct {
	*raftfsm.FSM
	t *testing.T
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newToken(id string) raftfsm.NewToken {
	hash := sha256.Sum256([]byte(id))
	return raftfsm.NewToken{ID: id, Hash: hash[:], Role: atollpb.Role_ROLE_READ_WRITE}
}

func newBranch(t *testing.T, state, active string) branch {
	view := lineagetest.View(state)
	view.Cluster.FormatVersion = 5
	view.Cluster.DefaultNamespaceId = 1
	view.Cluster.TokenKey = bytes.Repeat([]byte{1}, 32)
	view.Cluster.Regions = &atollpb.Regions{First: "east", Active: active}
	view.Cluster.SignInRules = []*atollpb.SignInRule{{Name: "ops", ModifiedRevision: 4}}
	for i, name := range []string{raftfsm.DefaultNamespace, "shop"} {
		view.Namespaces = append(view.Namespaces, &atollpb.Namespace{
			Id: uint64(i + 1), Name: name, State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Durability: atollpb.Durability_DURABILITY_ASYNC, ModifiedRevision: 2,
		})
	}
	view.Tokens = []*atollpb.Token{{Id: "web", NamespaceId: shopID, Hash: newToken("web").Hash, Role: atollpb.Role_ROLE_READ_WRITE, ModifiedRevision: 3}}
	view.Groups = []*atollpb.Group{{Id: 1, Primary: "d1"}}
	fsm, err := raftfsm.FromView(slices.Values([]*atollpb.ViewFrame{view}))
	must(t, err)
	return branch{fsm, t}
}

func fork(t *testing.T) (east, west branch) {
	return newBranch(t, "a1-10", "east"), newBranch(t, "a1-10 M9000-9000", "west")
}

func (b branch) propose(_ context.Context, c raftfsm.Command, o consensus.ProposeOptions) (raftfsm.Result, error) {
	data, err := b.Encode(raftfsm.Proposal{Command: c, TimeMs: 1, RequestID: o.RequestID, Digest: o.Digest})
	must(b.t, err)
	outcome, err := b.Apply(b.State().AppliedIndex()+1, data)
	must(b.t, err)
	return outcome.Result, outcome.Err()
}

func (b branch) do(commands ...raftfsm.Command) {
	b.t.Helper()
	for _, c := range commands {
		if c != nil {
			_, err := b.propose(b.t.Context(), c, consensus.ProposeOptions{})
			must(b.t, err)
		}
	}
}

// mergeUpTo merges another branch, but crashes after a number of commands.
func (b branch) mergeUpTo(other branch, commands int) error {
	view, err := witness.ViewOf(other.State())
	must(b.t, err)
	propose := func(ctx context.Context, c raftfsm.Command, o consensus.ProposeOptions) (raftfsm.Result, error) {
		if commands == 0 {
			return raftfsm.Result{}, errCrash
		}
		commands--
		return b.propose(ctx, c, o)
	}
	revision, err := merger{propose: propose, log: slog.New(slog.DiscardHandler)}.merge(b.t.Context(), b.State(), view)
	if err == nil && revision != b.State().Revision() {
		b.t.Errorf("the merge returns revision %d, and ends at %d", revision, b.State().Revision())
	}
	return err
}

func (b branch) merge(other branch) { must(b.t, b.mergeUpTo(other, 100)) }

func (b branch) lost() *atollpb.LostChanges { return b.State().Cluster().Regions.LostChanges }

func (b branch) expiry(id string) int64 {
	if token := b.State().Token(id); token != nil {
		return token.ExpiresMs
	}
	return gone
}

var (
	web     = raftfsm.TokenRef{ID: "web"}
	revoke  = &raftfsm.RevokeToken{TokenRef: web}
	relabel = &raftfsm.UpdateToken{TokenRef: web, SetLabel: true, Label: "new"}
	notify  = &raftfsm.UpdateNamespace{ID: shopID, SetNotify: true, NotifyEvents: "KEA"}
)

func expire(ms int64) raftfsm.Command {
	return &raftfsm.UpdateToken{TokenRef: web, SetExpiry: true, ExpiresMs: ms}
}

func TestMerge(t *testing.T) {
	for _, c := range []struct {
		name       string
		east, west raftfsm.Command
		expiry     int64  // Of the token web, afterwards.
		listed     string // Parts of the descriptions, separated by |.
	}{
		{"nothing", nil, nil, never, ""},
		{"only the winner's namespace", nil, notify, never, ""},
		{"only the winner's token", nil, expire(late), late, ""},
		{"revoked", revoke, nil, gone, "in region east, token web of namespace shop was revoked"},
		{"revoked and relabelled", revoke, relabel, gone, "was revoked"},
		{"revoked twice", revoke, revoke, gone, ""},
		{"shortened", expire(soon), expire(late), soon, "expired earlier"},
		{"extended", expire(late), expire(soon), soon, "for: expires_ms"},
		{"rotated", &raftfsm.RotateToken{TokenRef: web, Token: newToken("x"), OverlapMs: soon - 1}, nil, soon, "token x of namespace shop (id 2) is lost|expired earlier|token x of namespace shop was created"},
		{"narrowed", &raftfsm.UpdateToken{TokenRef: web, SetRules: true, Rules: "+get"}, nil, never, "for: rules"},
		{"namespace created", &raftfsm.CreateNamespace{Name: "lab"}, nil, never, "under id:12"},
		{"namespace changed", notify, nil, never, `shop had other values for: notify_events (was "AKE", is "")`},
		{"namespace changed twice", notify, notify, never, ""},
		{"namespace deleted", &raftfsm.DeleteNamespace{ID: shopID}, nil, gone, "shop was deleted|was revoked"},
		{"rule removed", &raftfsm.RemoveSignInRule{Name: "ops"}, nil, never, "rule ops was removed"},
		{"setting", &raftfsm.UpdateCluster{DefaultDurability: atollpb.Durability_DURABILITY_LOCAL}, nil, never, "for: default_durability (was local, is "},
		{"group created", &raftfsm.CreateGroup{}, &raftfsm.CreateGroup{}, never, "group 2 was created"},
		{"person", &raftfsm.RevokePerson{Name: "eve"}, nil, never, "eve was revoked; it is revoked again"},
	} {
		t.Run(c.name, func(t *testing.T) {
			east, west := fork(t)
			east.do(&raftfsm.BeginTerm{}, c.east)
			west.do(&raftfsm.CreateToken{NamespaceID: shopID, Token: newToken("fresh")}, c.west)
			west.merge(east)
			if west.expiry("web") != c.expiry || west.expiry("fresh") != never {
				t.Errorf("the old token expires at %d, and the new one at %d", west.expiry("web"), west.expiry("fresh"))
			}
			parts := strings.FieldsFunc(c.listed, func(r rune) bool { return r == '|' })
			if !slices.EqualFunc(west.lost().GetChanges(), parts, strings.Contains) {
				t.Errorf("listed %q, want %q", west.lost().GetChanges(), parts)
			}
		})
	}
}

func TestLockouts(t *testing.T) {
	create := func(id string, role atollpb.Role, rules string) raftfsm.Command {
		token := newToken(id)
		token.Role = role
		token.Rules = rules
		return &raftfsm.CreateToken{NamespaceID: shopID, Token: token}
	}
	writer, reader := create("x", atollpb.Role_ROLE_READ_WRITE, ""), create("r", atollpb.Role_ROLE_READ_ONLY, "-keys ~it's*")
	rotate := func(from, to string, overlapMs uint64) raftfsm.Command {
		return &raftfsm.RotateToken{TokenRef: raftfsm.TokenRef{ID: from}, Token: newToken(to), OverlapMs: overlapMs}
	}
	const readWrite = "--role read-write"
	for name, c := range map[string]struct {
		reports [][]raftfsm.Command // The changes before each report.
		flags   []string
	}{
		"only created":       {[][]raftfsm.Command{{writer}}, nil},
		"only revoked":       {[][]raftfsm.Command{{revoke}}, nil},
		"rotated":            {[][]raftfsm.Command{{rotate("web", "x", 0)}}, []string{readWrite}},
		"rotated twice":      {[][]raftfsm.Command{{rotate("web", "x", soon), rotate("x", "y", soon)}}, []string{readWrite}},
		"among others":       {[][]raftfsm.Command{{reader, writer, revoke}}, []string{readWrite}},
		"with another role":  {[][]raftfsm.Command{{reader, revoke}}, []string{`--role read-only --rules '-keys ~it'\''s*'`}},
		"the line is cut":    {[][]raftfsm.Command{{create("x", atollpb.Role_ROLE_READ_WRITE, strings.Repeat("~key ", 300)), revoke}}, nil},
		"revocation is late": {[][]raftfsm.Command{{writer}, {revoke}}, []string{readWrite}},
		"creation is late":   {[][]raftfsm.Command{{revoke}, {writer}}, []string{readWrite}},
	} {
		east, west := fork(t)
		east.do(&raftfsm.BeginTerm{})
		for _, commands := range c.reports {
			east.do(commands...)
			west.merge(east)
		}
		var flags []string
		for _, change := range west.lost().GetChanges() {
			if found, ok := lockout.Parse(change); ok && found.NamespaceID == shopID {
				flags = append(flags, found.Flags)
			}
		}
		if !slices.Equal(flags, c.flags) {
			t.Errorf("%s: the lockouts need %q, want %q", name, flags, c.flags)
		}
	}
}

func TestCrashAfterEachCommand(t *testing.T) {
	for commands := 0; ; commands++ {
		east, west := fork(t)
		east.do(revoke, notify, &raftfsm.RevokePerson{Name: "eve"})
		err := west.mergeUpTo(east, commands)
		if isReported(west.State(), east.State().Claim()) != (err == nil) {
			t.Fatalf("after %d commands, the record of the report contradicts its result %v", commands, err)
		}
		west.merge(east)
		people := west.State().Cluster().PersonRevocations
		if west.expiry("web") != gone || len(people) != 1 || len(west.lost().Changes) != 3 {
			t.Fatalf("after %d commands: expiry %d, people %v, listed %q", commands, west.expiry("web"), people, west.lost().Changes)
		}
		if err == nil {
			return
		}
	}
}

func TestLaterReportAddsOnlyWhatIsNew(t *testing.T) {
	east, west := fork(t)
	east.do(expire(soon), notify)
	west.merge(east)
	west.do(expire(late), &raftfsm.DismissLostChanges{Changes: west.lost().Changes})
	east.do(&raftfsm.CreateNamespace{Name: "lab"})
	if isReported(west.State(), east.State().Claim()) {
		t.Fatal("a newer state counts as reported")
	}
	west.merge(east)
	if west.expiry("web") != late || len(west.lost().Changes) != 1 {
		t.Errorf("expiry %d, listed %q", west.expiry("web"), west.lost().Changes)
	}
}

func TestOnlyTheListIsBounded(t *testing.T) {
	east, _ := fork(t)
	for i := range tokensPerCommand + 1 {
		east.do(&raftfsm.CreateToken{NamespaceID: shopID, Token: newToken(fmt.Sprint("t", i))})
	}
	view, err := witness.ViewOf(east.State())
	must(t, err)
	_, west := fork(t)
	west.Install(east.State().Recover(raftfsm.Recovery{View: view, ForkRevision: view.Revision, Revision: 9000, HistoryID: "M", Promotion: true}))
	east.do(&raftfsm.DeleteNamespace{ID: shopID})
	west.merge(east)
	left := len(slices.Collect(west.State().AllTokens()))
	if left > 0 || len(west.lost().Changes) != raftfsm.LostChangesMax || !west.lost().Incomplete {
		t.Errorf("%d tokens are left, %d changes listed, incomplete: %v", left, len(west.lost().Changes), west.lost().Incomplete)
	}
}

func TestNewTokensDoNotCrowdOutLostRestrictions(t *testing.T) {
	for want, restriction := range map[string]raftfsm.Command{
		"token web of namespace shop was revoked": revoke,
		"for: rules":      &raftfsm.UpdateToken{TokenRef: web, SetRules: true, Rules: "+get"},
		"eve was revoked": &raftfsm.RevokePerson{Name: "eve"},
	} {
		east, west := fork(t)
		for i := range raftfsm.LostChangesMax {
			east.do(&raftfsm.CreateToken{NamespaceID: shopID, Token: newToken(fmt.Sprint("t", i))})
		}
		east.do(restriction)
		west.merge(east)
		if !strings.Contains(strings.Join(west.lost().Changes, "\n"), want) {
			t.Errorf("%q is not listed", want)
		}
		if !west.lost().Incomplete {
			t.Error("the list counts as complete")
		}
	}
}

func TestViewMustBeWhole(t *testing.T) {
	for name, c := range map[string]struct {
		rest  []*atollpb.ViewFrame
		whole bool
	}{
		"whole":            {[]*atollpb.ViewFrame{{Revision: 7}, {Revision: 7, Last: true}}, true},
		"cut off":          {[]*atollpb.ViewFrame{{Revision: 7}}, false},
		"another revision": {[]*atollpb.ViewFrame{{Revision: 8, Last: true}}, false},
		"no frame":         {[]*atollpb.ViewFrame{nil}, false},
	} {
		err := receiveRest(&atollpb.ViewFrame{Full: true, Revision: 7}, func() (*atollpb.ReportBranchRequest, error) {
			if len(c.rest) == 0 {
				return nil, io.EOF
			}
			next := c.rest[0]
			c.rest = c.rest[1:]
			return &atollpb.ReportBranchRequest{Frame: next}, nil
		})
		if (err == nil) != c.whole {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRemovedRecords(t *testing.T) {
	winner := lineagetest.View("a1-10 M50-60")
	for _, created := range []uint64{10, 55} {
		name := fmt.Sprint("r", created)
		winner.Nodes = append(winner.Nodes, &atollpb.Node{Id: name, RegisteredRevision: created})
		winner.Groups = append(winner.Groups, &atollpb.Group{Id: uint32(created), CreatedRevision: created})
		winner.Namespaces = append(winner.Namespaces, &atollpb.Namespace{Id: created, Name: name, State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE})
	}
	p := newPlan(branchdiff.Branches{Winner: winner, Loser: lineagetest.View("a1-20"), Fork: 10}, 0)
	want := []string{"node r10 was removed", "group 10 was removed", "namespace r10 was deleted"}
	if !slices.EqualFunc(p.changes, want, strings.Contains) {
		t.Errorf("listed %q, want %q", p.changes, want)
	}
}
