package console

import (
	"net/http"
	"testing"
	"time"
)

func TestAuditTimeFilter(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		n.advance(3 * time.Hour) // The records have the time of Raft's clock, which stays.
		b := n.signIn("")
		b.Get("/audit?since=4h&until=2+hours+ago").Want(http.StatusOK, "namespace acme")
		b.Get("/audit?since=2h").Want(http.StatusOK, "No record matches.")
		b.Get("/audit?until=2001-01-01+00:00").Want(http.StatusOK, "No record matches.")
		b.Get("/audit?since=1h&until=2h").Want(http.StatusUnprocessableEntity, "must be later than since")
		if _, values := b.Get("/audit?since=1h&until=soon").Want(http.StatusBadRequest, `Until: "soon" is not a time.`).Form(); values.Get("since") != "1h" {
			t.Errorf("the filter has lost its values: %v", values)
		}
	})
}
