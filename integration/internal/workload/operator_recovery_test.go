package workload

import "testing"

func TestRecoveredExcusesOnlyListedLosses(t *testing.T) {
	const tokenLoss = "token tok_1 of namespace n1 is dropped"
	for _, tt := range []struct {
		loss                           string
		revoked                        bool
		namespaceExcused, tokenExcused bool
	}{
		{loss: "namespace n1 (id 7), which metadata node meta-2 had, is dropped", namespaceExcused: true},
		{loss: "changes to namespace n1 (id 7) are undone", namespaceExcused: true},
		{loss: "namespace n10 (id 9), which metadata node meta-2 had, is dropped"},
		{loss: tokenLoss, tokenExcused: true},
		{loss: tokenLoss, revoked: true},
	} {
		o := &Operator{namespaces: []*namespace{{name: "n1"}}, tokens: []*token{{id: "tok_1", revoked: tt.revoked}}}
		o.stale = []staleAnswer{{at: second(1)}, {at: second(3)}}
		o.Recovered(second(2), []string{tt.loss})
		if err := o.compareNames(nil); (err == nil) != tt.namespaceExcused {
			t.Errorf("%+v: the check of the missing namespace returns %v", tt, err)
		}
		if o.tokens[0].unknown != tt.tokenExcused {
			t.Errorf("%+v: the token is excused: %t", tt, o.tokens[0].unknown)
		}
		if len(o.stale) != 1 || !o.stale[0].at.Equal(second(1)) {
			t.Errorf("%+v: the stale answers are %v, want the one from before the fork", tt, o.stale)
		}
	}
}

func TestSurvivedExcusesOnlyUnconfirmedChanges(t *testing.T) {
	listed := []string{"namespace n1 was created", "token tok_1 of namespace n2 was created"}
	for _, tt := range []struct {
		lagging            []string
		listed             []string
		revoked, filesLost bool
		wantToken          bool
		wantNamespace      bool
	}{
		{lagging: []string{"a", "b"}, listed: listed, wantToken: true, wantNamespace: true},
		{lagging: []string{"a", "b"}, listed: listed, revoked: true, wantNamespace: true},
		{lagging: []string{"a", "b"}, revoked: true, filesLost: true, wantToken: true, wantNamespace: true},
		{lagging: []string{"a", "b"}},
		{lagging: []string{"a"}, listed: listed, filesLost: true},
	} {
		last := confirmation{at: second(3), lagging: tt.lagging}
		o := &Operator{
			namespaces: []*namespace{{name: "n1", last: last}},
			tokens:     []*token{{id: "tok_1", namespace: &namespace{name: "n2"}, revoked: tt.revoked, last: last}},
		}
		o.Survived(Disaster{Began: second(2), Survivors: []string{"a", "b"}, FilesLost: tt.filesLost, LostChanges: tt.listed})
		if o.namespaces[0].unknown != tt.wantNamespace || o.tokens[0].unknown != tt.wantToken {
			t.Errorf("%+v: the namespace is excused: %t, the token: %t", tt, o.namespaces[0].unknown, o.tokens[0].unknown)
		}
	}
}
