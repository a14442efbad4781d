package console

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const heavyLoad = `"execution_ms_per_second":343,"disk_read_bytes_per_second":2048,"logged_bytes_per_second":3145728,"latency_us":1500,"latency_p99_us":9000`

func TestListSortsByLoad(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		b := n.signIn("")
		var asked []string
		n.interceptAPI(func(w http.ResponseWriter, r *http.Request) {
			if sort := r.FormValue("sort"); sort != "" {
				asked = append(asked, sort+" "+r.FormValue("search"))
			}
			n.api.ServeHTTP(w, r)
		})
		for _, link := range linksIn(b.Get("/namespaces?q=acm").ByID("list"), "") {
			if p := b.Get(link).Want(http.StatusOK, "acme"); strings.Count(p.Body, "aria-sort") != 1 {
				t.Errorf("%s doesn't mark its column", link)
			}
		}
		if want := []string{"pressure acm", "group acm", "bytes acm", "execution acm", "disk_read acm", "logged acm", "p99 acm"}; !slices.Equal(asked, want) {
			t.Errorf("the API was asked for %q, want %q", asked, want)
		}
		b.Get("/namespaces?sort=colour").Want(http.StatusUnprocessableEntity, "sort")

		n.fakeReplies(map[string]string{"/v1/namespaces": `{"namespaces":[{"name":"acme","usage":{` + heavyLoad + `}}]}`})
		for _, path := range []string{"/", "/namespaces"} {
			b.Get(path).Want(http.StatusOK, "Commands/s Execution time Disk reads Logged p99 latency", "<1 343 ms/s 2 KiB/s 3 MiB/s 9 ms")
		}
	})
}

func TestChartsOfLoad(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("queue")
		_, err := n.admin.CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: "cache", Eviction: "allkeys-lru", Limits: map[string]adminapi.SetLimit{"keys": {Hard: 9}}})
		n.must(err)
		const pastUsage = `{"from":"2030-01-02T03:00:00Z","to":"2030-01-02T03:01:00Z","step_ms":60000,
		"points":[{"at":"2030-01-02T03:00:00Z","commands_per_second":0.03,"evictions_per_second":0.001,` + heavyLoad + `}]}`
		n.fakeReplies(map[string]string{"/v1/namespaces/queue/history": pastUsage, "/v1/namespaces/cache/history": pastUsage})
		b := n.signIn("")
		b.Get("/namespaces/cache").Want(http.StatusOK, "Commands per second 0.03", "Mean latency 1.5 ms", "p99 latency 9 ms", "Execution time 343 ms/s",
			"Disk reads 2 KiB/s", "Logged 3 MiB/s", "Evictions per second <0.01")
		if strings.Contains(b.Get("/namespaces/queue").Body, "Evictions") {
			t.Error("a namespace without an eviction policy has a chart of evictions")
		}
	})
}

func TestFormHasEveryLimit(t *testing.T) {
	var names []string
	for _, use := range limitUses(adminapi.Namespace{}) {
		names = append(names, use.Name)
	}
	if want := setting.LimitNames(); !slices.Equal(slices.Sorted(slices.Values(names)), slices.Sorted(slices.Values(want))) {
		t.Errorf("the console knows the limits %v, and the API %v", names, want)
	}
}

func TestNodePage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b := n.signIn("")
		b.Get("/data-nodes/a").Want(http.StatusNotFound, `"a" was not found`)
		const node = `{"id":%q,"group":1,"role":%q,"live":%t,"report":{"state":"serving","disk":{"free_bytes":1024,"capacity_bytes":4096},"load":{
		"processor_ms_per_second":1000,"processors":4,"memory_bytes":1048576,"memory_limit_bytes":2097152,"busiest":[{"namespace":"<b>","commands_per_second":1,` + heavyLoad + `}]}}}`
		n.fakeReplies(map[string]string{
			"/v1/nodes/a": fmt.Sprintf(node, "a", "primary", true), "/v1/nodes/b": fmt.Sprintf(node, "b", "replica", true), "/v1/nodes/c": fmt.Sprintf(node, "c", "replica", true),
			"/v1/nodes/d":  `{"id":"d","group":1,"role":"replica"}`,
			"/v1/groups/1": `{"members":[{"id":"a","in_sync":true},{"id":"b","behind_ms":30,"behind_bytes":2048},{"id":"c","behind_ms":7},{"id":"d"}]}`,
			"/v1/problems": `{"problems":[{"code":"node_down","subject":"node c","summary":"is silent"},{"subject":"metadata node a","summary":"is silent"}]}`,
		})
		primary := b.Get("/data-nodes/a").Want(http.StatusOK, "primary of group 1 serving", "Processor 25% of 4 processors", "Memory 1 MiB of 2 MiB", "Disk 75% used, 1 KiB free",
			"Lag 30 ms of the slowest replica", "<b> 1 1.5 ms 9 ms 2 KiB/s 3 MiB/s 343 ms/s")
		if problems := webtest.Text(primary.ByID("problems")); problems != "" {
			t.Errorf("the page has the problems of other nodes: %s", problems)
		}
		b.Get("/data-nodes/b").Want(http.StatusOK, "out of sync", "Lag 30 ms 2 KiB behind the primary")
		b.Get("/data-nodes/c").Want(http.StatusOK, "not reporting", "is silent", "Processor – not reported", "Disk 75%", "Lag – not known", "has not reported its load")
		b.Get("/data-nodes/d").Want(http.StatusOK, "Disk – not measured yet")
	})
}

// A node's memory is compared with its budget, unless the container or the machine has less.
func TestNodePageShowsMemoryBudget(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b := n.signIn("")
		for fields, want := range map[string]string{
			`"memory_budget_bytes":2097152,"memory_limit_bytes":8388608`: "Memory 1 MiB of 2 MiB",
			`"memory_budget_bytes":8388608,"memory_limit_bytes":4194304`: "Memory 1 MiB of 4 MiB",
			`"memory_budget_bytes":2097152`:                              "Memory 1 MiB of 2 MiB",
			`"processors":1`:                                             "Memory 1 MiB Disk",
		} {
			n.fakeReplies(map[string]string{
				"/v1/nodes/a": `{"id":"a","group":1,"live":true,"report":{"state":"serving","load":{"memory_bytes":1048576,` + fields + `}}}`,
			})
			b.Get("/data-nodes/a").Want(http.StatusOK, want)
		}
	})
}
