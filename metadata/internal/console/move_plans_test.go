package console

import (
	"net/http"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestPlanShowsUnknownLoad(t *testing.T) {
	plan := adminapi.MovePlan{Moves: []adminapi.PlannedMove{{LoadUnknown: true}, {}}}
	rows := describeMovePlan(plan).Rows
	if unknown, idle := rows[0].Cells[2], rows[1].Cells[2]; unknown != "unknown" || idle != "0" {
		t.Errorf("an unknown load shows as %q, and no load as %q", unknown, idle)
	}
}

func TestLossWarning(t *testing.T) {
	for entries, want := range map[uint64]string{0: "has every log entry", 7: "lacks at least 7 of the log entries"} {
		if got := lossWarning(adminapi.PromoteReply{LostEntries: entries}); !strings.Contains(got, want) {
			t.Errorf("%d entries: got %q, want %q", entries, got, want)
		}
	}
}

func TestEvacuationFormSaysWhatStays(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.addTwoGroups()
		b := n.signIn("")
		b.Get("/groups/9/drain").Want(http.StatusNotFound)
		moves := strings.Repeat(`{"namespace":"<i>a","bytes":1024},`, 59)
		n.fakeReplies(map[string]string{"/v1/groups/2/drain": `{"moves":[` + moves + `{}],"skipped":[{"namespace":"<i>b","reason":"no room"}]}`})
		page := b.Get("/groups/2/drain").Want(http.StatusOK, "60 moves", "first 50 of 60", "would stay: no room")
		if strings.Contains(page.Body, "<i>") {
			t.Error("a name has become markup")
		}
		for field, want := range map[string]string{"moves_max": "from 1 to 1024", "bytes_per_second": "many", "group_selector": "key=value"} {
			page.Submit(field, "many").Want(http.StatusUnprocessableEntity, want)
		}
		page.Submit().WantRedirect("/")
		b.Get("/").Want(http.StatusOK, "stay in the group: 1")
	})
}
