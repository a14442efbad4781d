package console

import (
	"net/http"
	"strings"
	"testing"
)

func TestSplitFormShowsTheDryRun(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		b := n.signIn("")
		n.fakeReplies(map[string]string{"/v1/namespaces/acme/reshard": `{"refused":{"commands":3,"window_ms":9000,"watched_ms":5000,
		"requests":[{"command":"BRPOP","count":3,"clients":[{"host":"10.0.0.7","name":"<i>mailer","count":3}]}]}}`})
		page := b.Get("/namespaces/acme/split").Want(http.StatusOK, "BRPOP", "3 from 10.0.0.7", "mailer", "for 5s", "exclude search")
		if strings.Contains(page.Body, "<i>mailer") {
			t.Error("a client's name has become markup")
		}
		page.Submit("shards", "4").Want(http.StatusUnprocessableEntity, "nothing was changed").
			Submit("confirm", "acme").Want(http.StatusSeeOther)
	})
}
