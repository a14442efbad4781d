package console

import (
	"net/http"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/webtest"
)

func TestRegionsOnTheOverview(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b := n.signIn("")
		if text := webtest.Text(b.Get("/").ByID("regions")); text != "" {
			t.Errorf("a cluster without regions shows %q", text)
		}
		n.fakeReplies(map[string]string{
			"/v1/cluster":  `{"active_region":"east","non_voters":[{"id":"m","region":"north","non_voter":true}]}`,
			"/v1/groups":   `{"groups":[{"id":1}]}`,
			"/v1/groups/1": `{"members":[{"id":"d","role":"replica","state":"serving","standby":true,"behind_ms":30}]}`,
			"/v1/regions": `{"switch":{"target":"west","groups":2,"switched_groups":1,"waits_for":"node d is behind"},"regions":[
			{"name":"north","role":"standby","silent_nodes":["m"],"groups":[{"state":"missing"}]},
			{"name":"west","role":"target","lag_ms":120,"groups":[{"state":"primary"},{"state":"following"}]}]}`,
		})
		b.Get("/").Want(http.StatusOK, "switching to west", "1 of 2 groups switched: node d is behind", "standby 1 not reporting unknown 1 missing",
			"target all live 120 ms 1 following, 1 primary", "d standby serving 30 ms", "m in north non-voter")
	})
}
