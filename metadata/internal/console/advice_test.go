package console

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/metadata/internal/diagnosis"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func (n *node) fakeProblem(code, subject string) {
	reply, err := json.Marshal(adminapi.Diagnosis{Verdict: "warning", Problems: []adminapi.ClusterProblem{{Code: code, Subject: subject}}})
	n.must(err)
	n.fakeReplies(map[string]string{"/v1/problems": string(reply)})
}

func TestEveryKindOfProblemLinksToItsForms(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("a?b")
		_, err := n.admin.CreateGroup(t.Context(), adminapi.CreateGroup{})
		n.must(err)
		admin, viewer := n.signIn(""), n.signIn(n.createToken("default", "viewer").Secret)
		for _, kind := range diagnosis.Kinds() {
			forms := kind.Forms
			if len(forms) == 0 {
				continue
			}
			subject := "namespace a?b"
			if strings.HasPrefix(kind.Code, "backup") {
				subject = "backups of group 2"
			}
			n.fakeProblem(kind.Code, subject)
			links := linksIn(admin.Get("/").ByID("verdict"), "button")
			if len(links) != len(forms) {
				t.Errorf("%s: an admin gets the links %v, want %v", kind.Code, links, forms)
			}
			for _, link := range links {
				admin.Get(link).Want(http.StatusOK).Form()
			}
			if links := linksIn(viewer.Get("/").ByID("verdict"), "button"); links != nil {
				t.Errorf("%s: a viewer gets the links %v", kind.Code, links)
			}
		}
	})
}

func TestAdviceDependsOnTheNamespace(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		operator := n.signIn(n.createToken("default", "operator").Secret)
		for subject, want := range map[string][]string{
			"namespace acme":                        {"/namespaces/acme/limits"},
			"namespace " + raftfsm.DefaultNamespace: nil, // Only an admin may change it.
			"":                                      nil, // The entry that counts the problems that are not listed.
		} {
			n.fakeProblem("namespace_at_limit", subject)
			if got := linksIn(operator.Get("/").ByID("verdict"), "button"); !slices.Equal(got, want) {
				t.Errorf("%q: got %v, want %v", subject, got, want)
			}
		}
	})
}
