package command_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// uses holds the latest report of a Usage for each token and namespace.
type uses struct {
	t      *testing.T
	b      *commandtest.Bench
	u      *command.Usage
	now    time.Time
	tokens map[string]*atollpb.TokenUse
	spaces map[uint64]*atollpb.NamespaceUse
}

func newUses(t *testing.T) *uses {
	b := commandtest.New(t)
	return &uses{t, b, command.NewUsage(b.Executor), time.Now(), map[string]*atollpb.TokenUse{}, map[uint64]*atollpb.NamespaceUse{}}
}

// collect takes a report one second after the previous one, and returns the numbers of tokens and namespaces in it.
func (u *uses) collect() (tokens, namespaces int) {
	u.t.Helper()
	u.now = u.now.Add(time.Second)
	ts, ns := u.u.Collect(u.b.Node.Views.Current(), u.b.Node.Data, u.now)
	if len(ts) > 1000 || len(ns) > 1000 {
		u.t.Errorf("a report of %d tokens and %d namespaces", len(ts), len(ns))
	}
	for _, t := range ts {
		u.tokens[t.TokenId] = t
	}
	seen := make(map[uint64]bool)
	for _, n := range ns {
		if seen[n.NamespaceId] {
			u.t.Errorf("namespace %d is there twice", n.NamespaceId)
		}
		seen[n.NamespaceId] = true
		u.spaces[n.NamespaceId] = n
	}
	return len(ts), len(ns)
}

// addNamespaces creates n namespaces, each with one token, one session and one key.
func (u *uses) addNamespaces(n int) {
	u.t.Helper()
	u.addEmptyNamespaces(n)
	for i := range n {
		exectest.Expect(u.t, u.b, u.b.Session(u.t, fmt.Sprint("secret", i)), "SET k v", "+OK")
	}
}

// addEmptyNamespaces creates n namespaces. Namespace 1000+i has the token "t<i>", with the secret "secret<i>".
func (u *uses) addEmptyNamespaces(n int) {
	t, b := u.t, u.b
	t.Helper()
	v := b.Node.Views.Current()
	f := &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true}
	for i := range n {
		id := uint64(1000 + i)
		f.Namespaces = append(f.Namespaces, &atollpb.Namespace{Id: id, Name: fmt.Sprint("n", i), State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE})
		f.Tokens = append(f.Tokens, commandtest.Token(fmt.Sprint("t", i), id, fmt.Sprint("secret", i), atollpb.Role_ROLE_READ_WRITE))
	}
	b.InstallView(t, f)
}

func TestUsageReportsChanges(t *testing.T) {
	u := newUses(t)
	b := u.b
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: &atollpb.Limit{Soft: 2, Hard: 4}, ValueBytes: &atollpb.Limit{Soft: 10}, CommandsPerSecond: &atollpb.Limit{Soft: 5}})
	u.collect()
	exectest.Expect(t, b, s, "MSET a 1 b 2 c 3 d 4", "+OK", "SET e 1", "-LIMIT keys:", "SET f "+strings.Repeat("v", 20), "-LIMIT keys:", "GET a", "$1",
		"GET a", "$1", "GET a", "$1", "GET a", "$1", "DEL d", ":1")
	u.collect()
	a, token := u.spaces[commandtest.AID], u.tokens["t-a-rw"]
	if a.GetKeys() != 3 || a.GetConnections() != 1 || a.GetLimited() != 2 || a.GetInBytesPerSecond() == 0 || a.GetOutBytesPerSecond() == 0 ||
		a.GetCommandsPerSecond() != 6 || !slices.Equal(a.GetOverSoft(), []string{"keys", "commands_per_second", "value_bytes"}) {
		t.Errorf("the namespace: %v", a)
	}
	if token.GetConnections() != 1 || token.GetLastUsedMs() != s.LastActive().UnixMilli() {
		t.Errorf("the token: %v", token)
	}
	if ts, ns := u.u.Collect(b.Node.Views.Current(), b.Node.Data, u.now.Add(10*time.Millisecond)); len(ts)+len(ns) > 0 {
		t.Errorf("told again at once: %v, %v", ts, ns)
	}
	u.collect()
	if a = u.spaces[commandtest.AID]; a.GetCommandsPerSecond() != 0 || a.GetKeys() != 3 || !slices.Equal(a.GetOverSoft(), []string{"keys"}) {
		t.Errorf("a second later: %v", a)
	}
	b.Registry.Remove(s)
	u.collect()
	if a, token = u.spaces[commandtest.AID], u.tokens["t-a-rw"]; a.GetConnections() != 0 || token.GetConnections() != 0 {
		t.Errorf("after the end of the session: %v, %v", a, token)
	}
}

// A cache is meant to be full, so only a soft limit without a hard limit above it is reported.
func TestUsageOfACache(t *testing.T) {
	u := newUses(t)
	exectest.ChangeNamespace(t, u.b, func(a *atollpb.Namespace) {
		a.Eviction = atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LRU
		a.Limits = &atollpb.Limits{Keys: &atollpb.Limit{Soft: 2, Hard: 100}, Bytes: &atollpb.Limit{Soft: 2}}
	})
	u.collect()
	exectest.Expect(t, u.b, u.b.Session(t, commandtest.AWriteSecret), "MSET a 1 b 2 c 3", "+OK")
	u.collect()
	if a := u.spaces[commandtest.AID]; a.GetKeys() != 3 || !slices.Equal(a.GetOverSoft(), []string{"bytes"}) {
		t.Errorf("the namespace: %v", a)
	}
}

// An idle namespace is also checked against new soft limits.
func TestUsageOfIdleNamespaces(t *testing.T) {
	u := newUses(t)
	b := u.b
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "MSET a 1 b 2 c 3", "+OK")
	restarted := commandtest.NewOver(t, b.Node.Data)
	exectest.SetLimits(t, restarted, &atollpb.Limits{Keys: &atollpb.Limit{Soft: 2}})
	u.b, u.u = restarted, command.NewUsage(restarted.Executor)
	u.collect()
	u.collect()
	if a := u.spaces[commandtest.AID]; a.GetKeys() != 3 || !slices.Equal(a.GetOverSoft(), []string{"keys"}) {
		t.Errorf("the namespace: %v", a)
	}
}

// Unchanged usage is reported again. A new metadata leader, which Usage isn't told about, gets it from the rotation over
// several reports. After a lost report, ResendAll speeds the rotation up.
func TestUsageIsReportedAgain(t *testing.T) {
	const n = 500 // The rotation covers 200 namespaces per report, or 1,000 after ResendAll.
	u := newUses(t)
	u.addNamespaces(n)
	for range 3 { // The rates drop to zero, and then nothing changes any more.
		u.collect()
	}
	// heardIn simulates a receiver that knows nothing, and returns how many namespaces it knows after some reports.
	heardIn := func(reports int) (heard int) {
		clear(u.spaces)
		clear(u.tokens)
		for range reports {
			u.collect()
		}
		for i := range uint64(n) {
			if a := u.spaces[1000+i]; a.GetKeys() == 1 && a.GetConnections() == 1 && u.tokens[fmt.Sprint("t", i)].GetConnections() == 1 {
				heard++
			}
		}
		return heard
	}
	if got := heardIn(1); got == n {
		t.Fatal("one report repeats all namespaces, so the test can't see the effect of Again")
	}
	if got := heardIn(3); got != n {
		t.Errorf("a new leader hears of %d of %d namespaces in a full rotation", got, n)
	}
	u.u.ResendAll()
	if got := heardIn(1); got != n {
		t.Errorf("the report after Again has %d of %d namespaces", got, n)
	}
}

// The executor drops a deleted namespace's state once its last session has ended.
func TestUsageForgetsNamespaces(t *testing.T) {
	u := newUses(t)
	b := u.b
	before := b.Executor.NamespaceStates()
	for i := range 10 {
		v := b.Node.Views.Current()
		id, secret := uint64(1000+i), fmt.Sprint("secret", i)
		b.InstallView(t, &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true,
			Namespaces: []*atollpb.Namespace{{Id: id, Name: fmt.Sprint("n", i), State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE}},
			Tokens:     []*atollpb.Token{commandtest.Token(fmt.Sprint("t", i), id, secret, atollpb.Role_ROLE_READ_WRITE)}})
		s := b.Session(t, secret)
		exectest.Expect(t, b, s, "SET k v", "+OK")
		u.collect()
		v = b.Node.Views.Current()
		gone := b.InstallView(t, &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true, RemovedTokens: []string{fmt.Sprint("t", i)},
			Namespaces: []*atollpb.Namespace{{Id: id, State: atollpb.NamespaceState_NAMESPACE_STATE_DELETED, DeletedRevision: v.Revision() + 1}}})
		b.Executor.CloseRevokedSessions(gone, []uint64{id}, time.Now())
		u.collect()
		if n := b.Executor.NamespaceStates(); n != before+1 {
			t.Errorf("while its session ends, %d are kept", n-before)
		}
		b.Registry.Remove(s)
		u.collect()
		if n := b.Executor.NamespaceStates(); n != before {
			t.Errorf("%d are kept for ever", n-before)
		}
	}
}

// With many namespaces and tokens, each report is bounded, and together the reports cover all of them.
func TestUsageIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	const n = 2500
	u := newUses(t)
	u.addNamespaces(n)
	reports := 0
	for ; len(u.spaces) < n || len(u.tokens) < n; reports++ {
		if u.collect(); reports > 20 {
			t.Fatalf("%d namespaces and %d tokens of %d were told in %d reports", len(u.spaces), len(u.tokens), n, reports)
		}
	}
	for range 20 {
		u.collect()
	}
	if ts, ns := u.collect(); ts > 210 || ns > 210 {
		t.Errorf("%d tokens and %d namespaces, of which none has changed", ts, ns)
	}
}

// Each command is in the activity of exactly one report, also if more namespaces are active than fit in a report.
func TestUsageReportsActivityOnce(t *testing.T) {
	sizetest.MediumOrLong(t)
	const namespaces, rounds = 1200, 3
	u := newUses(t)
	u.addNamespaces(namespaces)
	sums := map[uint64][3]uint64{}
	collect := func() {
		clear(u.spaces)
		u.collect()
		for id, use := range u.spaces {
			a, sum := use.Activity, sums[id]
			sums[id] = [3]uint64{sum[0] + a.GetCommands(), sum[1] + a.GetHits(), sum[2] + a.GetMisses()}
		}
	}
	sessions := make([]*command.Session, namespaces)
	for i := range sessions {
		sessions[i] = u.b.Session(t, fmt.Sprint("secret", i))
	}
	for range rounds {
		for _, s := range sessions {
			exectest.Expect(t, u.b, s, "EXISTS k k missing", ":2")
		}
		collect()
	}
	for id := uint64(1000); id < 1000+namespaces; id++ {
		if sums[id][1] == 0 {
			t.Fatalf("namespace %d was in none of %d reports", id, rounds)
		}
	}
	u.u.ResendAll()
	for range 8 {
		collect()
	}
	for id := uint64(1000); id < 1000+namespaces; id++ {
		if want := [3]uint64{3 + rounds, 2 * rounds, rounds}; sums[id] != want { // with one SET and two AUTH
			t.Fatalf("namespace %d has %v commands, hits and misses, want %v", id, sums[id], want)
		}
	}
	if got := u.u.CoveredDuration(); got != time.Second {
		t.Errorf("the last report covers %v", got)
	}
}

// A new metadata leader learns of the idle namespaces, although the active ones and their tokens could fill every report.
func TestBusyNodeReportsIdleNamespaces(t *testing.T) {
	sizetest.MediumOrLong(t)
	const active, idle = 1050, 50
	u := newUses(t)
	u.addNamespaces(active + idle)
	v := u.b.Node.Views.Current()
	frame := &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true}
	var secrets []string
	for i := range 300 { // The first namespace has more tokens than the rotation has room for.
		secrets = append(secrets, fmt.Sprint("more", i))
		frame.Tokens = append(frame.Tokens, commandtest.Token(secrets[i], 1000, secrets[i], atollpb.Role_ROLE_READ_WRITE))
	}
	u.b.InstallView(t, frame)
	for _, secret := range secrets {
		u.b.Session(t, secret)
	}
	for range 20 { // The rates drop to zero.
		u.collect()
	}
	clear(u.spaces)
	for range 9 {
		for i := range active {
			u.b.Session(t, fmt.Sprint("secret", i)) // Changes the usage of the namespace and of the token.
		}
		u.collect()
	}
	for i := range uint64(active + idle) {
		if u.spaces[1000+i].GetKeys() != 1 {
			t.Fatalf("namespace n%d was not reported", i)
		}
	}
}
