package console

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestGapsAndMarks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		const pastUsage = `{"from":"2130-01-02T03:00:00Z","to":"2130-01-02T03:03:20Z","step_ms":60000,"points":[%s],"warnings":["a file is <damaged>"],"marks":[
		{"at":"2130-01-02T03:01:40Z","kind":"failover","group":1,"from_node":"a","to_node":"b"},
		{"at":"2130-01-02T03:02:00Z","kind":"move","namespace":"<b>","group":1,"to_group":2}]}`
		const points = `{"at":"2130-01-02T03:01:00Z","covered_ms":59000},{"at":"2130-01-02T03:02:00Z","covered_ms":%d}`
		cases := map[string]struct{ points, want string }{
			"idle":    {fmt.Sprintf(points, 60000), `class="missing" d=""/><path class="partial" d=""`},
			"partial": {fmt.Sprintf(points, 20000), `class="partial" d="M360.0 0V100H540.0V0Z"`},
			"missing": {"", `class="missing" d="M180.0 0V100H540.0V0Z"`},
		}
		replies := map[string]string{}
		for name, c := range cases {
			n.createNamespace(name)
			replies["/v1/namespaces/"+name+"/history"] = fmt.Sprintf(pastUsage, c.points)
		}
		n.fakeReplies(replies)
		b := n.signIn("")
		for name, c := range cases {
			page := b.Get("/namespaces/"+name).Want(http.StatusOK, "A file is <damaged>.", "Failover in group 1 from a to b", "Move of <b> from group 1 to group 2")
			for _, want := range []string{c.want, `class="moved" d="M360 0V100"`, `class="new-primary warning" d="M300 0V100"`} {
				if !strings.Contains(page.Body, want) {
					t.Errorf("%s: the page lacks %s", name, want)
				}
			}
			if said := strings.Contains(page.Body, "Nothing has happened"); said != (name == "idle") {
				t.Errorf("%s: the page says that nothing has happened: %t", name, said)
			}
		}
	})
}

func TestEachPeriod(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newNode(t).signIn("")
		for _, p := range (timeline{}).Periods() {
			b.Get("/history?period="+p.Name).Want(http.StatusOK, "The last "+p.Label, p.Start, "Not recorded")
		}
		b.Get("/history?period=1y").Want(http.StatusUnprocessableEntity, "30d")
	})
}
