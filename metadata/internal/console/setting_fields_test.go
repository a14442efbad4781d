package console

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// settingCase is a value of a setting other than its default.
type settingCase struct {
	form   string   // The page that changes it.
	fields []string // The names and values to submit.
	shown  string   // What the settings page then says.
	isSet  func(adminapi.Namespace) bool
}

func caseOf(s setting.Setting) settingCase {
	c := settingCase{
		form: "edit", fields: []string{s.JSONName(), s.NonDefaultValue()}, shown: s.Title + s.NonDefaultValue(),
		isSet: func(n adminapi.Namespace) bool { return s.Value(&n) == s.NonDefaultValue() },
	}
	switch {
	case s.Name == "eviction":
		c.form, c.fields = "limits", append(c.fields, "limits.keys.hard", "5")
	case s.Name == "suspended":
		c.form, c.fields, c.shown = "suspend", nil, "Resume…"
	case s.Name == "read-only":
		c.shown = "Writes Refused"
	case s.Kind == setting.Switch:
		c.shown = s.Title + "On"
	case s.Kind == setting.Labels:
		c.fields[1], c.shown, c.isSet = "a=b", "Labels a=b", func(n adminapi.Namespace) bool { return n.Labels["a"] == "b" }
	case s.Kind == setting.Selector:
		c.fields[1], c.shown, c.isSet = "a=b", "Group selector a=b", func(n adminapi.Namespace) bool { return n.GroupSelector["a"] == "b" }
	case s.Kind == setting.Limits:
		c = settingCase{"limits", []string{"limits.keys.hard", "5"}, "Keys 5", func(n adminapi.Namespace) bool { return n.Limits["keys"].Hard == 5 }}
	case s.Kind == setting.Shards:
		c = settingCase{"", []string{"shards", "2"}, "8192–16383", func(n adminapi.Namespace) bool { return len(n.Shards) == 2 }}
	case s.Kind == setting.Group:
		c = settingCase{"", []string{"group", "2"}, "Served by Group 2", func(n adminapi.Namespace) bool { return n.Group == 2 }}
	}
	return c
}

// addTwoGroups gives the groups 1 and 2 a node each, and the label a=b to the first.
func (n *node) addTwoGroups() {
	n.Helper()
	commands := []raftfsm.Command{&raftfsm.CreateGroup{}}
	for i, id := range []string{"n1", "n2"} {
		commands = append(commands, &raftfsm.RegisterNode{
			NodeID: id, Incarnation: "i1", RESPAddr: "127.0.0.1:1", ClusterAddr: "127.0.0.1:2", NewHistoryID: id,
			FormatVersion: rpc.FormatNewest, Boot: "b1", Group: uint32(i + 1),
		})
	}
	for _, c := range append(commands, &raftfsm.ConfigureGroup{GroupID: 1, Labels: &[]raftfsm.SetLabel{{Key: "a", Value: "b"}}}) {
		_, err := n.raft.Propose(n.Context(), c, consensus.ProposeOptions{})
		n.must(err)
	}
}

// TestEverySetting takes each row of the table through the form for a new namespace, the form that changes it, and the
// settings page.
func TestEverySetting(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.addTwoGroups()
		b := n.signIn("")
		squeeze := func(text string) string { return strings.Join(strings.Fields(text), "") }
		for s := range setting.All() {
			c := caseOf(s)
			check := func(name string, want bool) {
				t.Helper()
				page := webtest.Text(b.Get("/namespaces/" + name + "/settings").Want(http.StatusOK).ByID("settings"))
				if c.isSet(n.namespace(name)) != want || strings.Contains(squeeze(page), squeeze(c.shown)) != want {
					t.Errorf("%s: want it set: %t; the namespace is %+v, and the page says %q", name, want, n.namespace(name), page)
				}
			}
			if s.SettableAtCreation() {
				postWithFields(b, "/new-namespace", append(c.fields, "name", "new-"+s.Name)...).Want(http.StatusOK, "Namespace created")
				check("new-"+s.Name, true)
			}
			if c.form == "" {
				continue
			}
			n.createNamespace(s.Name)
			check(s.Name, false)
			base := "/namespaces/" + s.Name + "/"
			p := b.Get(base + c.form).Submit(c.fields...)
			if p.Status == http.StatusUnprocessableEntity {
				p = p.Submit("confirm", s.Name)
			}
			p.Want(http.StatusSeeOther)
			check(s.Name, true)
			n.unchanged("saving the form with "+s.Name+" as it is shown", func() { b.Get(base + "edit").Submit().Want(http.StatusSeeOther) })
			if c.form == "edit" {
				_, defaults := b.Get("/namespaces/default/edit").Form()
				b.Get(base+"edit").Submit(s.JSONName(), defaults.Get(s.JSONName())).Want(http.StatusSeeOther)
				check(s.Name, false)
			}
		}
	})
}

// During an upgrade, the form must neither name settings that the cluster would refuse, nor reset those that the node
// which showed the form didn't know.
func TestSettingsFormDuringAnUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		b := n.signIn("")
		b.Get("/namespaces/acme/edit").Submit("notify_events", "xE").Want(http.StatusSeeOther)
		var sent []byte
		n.interceptAPI(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/v1/cluster":
				_, _ = io.WriteString(w, `{"format_version":1}`)
			case r.Method == http.MethodPatch:
				sent, _ = io.ReadAll(r.Body)
				_, _ = io.WriteString(w, `{}`)
			default:
				n.api.ServeHTTP(w, r)
			}
		})
		action, values := b.Get("/namespaces/acme/edit").Form("cluster_mode", "true")
		values.Del("notify_events")
		b.Post(action, values).Want(http.StatusSeeOther)
		if want := `{"durability":"async","read_only":false,"cluster_mode":true}`; strings.TrimSpace(string(sent)) != want {
			t.Errorf("the console sent %s, want %s", sent, want)
		}
	})
}
