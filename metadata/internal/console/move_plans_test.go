package console

import (
	"net/http"
	"strings"
	"testing"
)

func TestDrainFormSaysWhatStays(t *testing.T) {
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
