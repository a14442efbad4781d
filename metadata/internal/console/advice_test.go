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

// withoutForm lists the kinds of problems whose advice is a command, or work on a machine, for which the console has no form.
const withoutForm = `metadata_outdated no_primary shard_down replicated_writes_refused disk_full data_damaged directory_lost copies_differ namespace_refused metadata_disk_full
	certificate_expired not_reported node_down node_not_serving node_unreachable metadata_node_down too_few_in_sync replica_not_in_sync
	min_insync_low failover_off node_draining lost_writes lost_changes disk_low view_behind clock_skew import_stalled housekeeping_failing stray_copy standby_lacks_shard certificate_expires
	authority_rotation_open two_metadata_nodes upgrade_pending reshard_failed shard_refusals newer_data commits_stalled disk_stalled zone_risk
	standby_unreachable standby_lagging standby_log_gone standby_missing standby_no_metadata standby_faulty primary_in_standby region_switch_stuck`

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
		unknown := remedies()
		for _, kind := range diagnosis.Kinds() {
			forms := unknown[kind.Code]
			delete(unknown, kind.Code)
			if slices.Contains(strings.Fields(withoutForm), kind.Code) == (len(forms) > 0) {
				t.Errorf("%s must be either in remedies or in withoutForm", kind.Code)
			}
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
		for code := range unknown {
			t.Errorf("there is no kind of problem with the code %s", code)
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
