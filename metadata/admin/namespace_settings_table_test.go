package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// settingJSON returns a field of a request that gives a setting another value than its default.
func settingJSON(s setting.Setting) string {
	value := map[setting.Kind]string{
		setting.Switch: "true", setting.Word: `"` + s.Example + `"`, setting.Text: `"` + s.Example + `"`,
		setting.Labels: `{"a":"b"}`, setting.Limits: `{"keys":{"hard":5}}`, setting.Group: "1", setting.Shards: "2", setting.Selector: `{"a":"b"}`,
	}[s.Kind]
	return fmt.Sprintf("%q:%s", s.JSONName(), value)
}

// hasSetting reports whether a namespace has the value of settingJSON.
func hasSetting(t *testing.T, s setting.Setting, n adminapi.Namespace) bool {
	if s.IsScalar() {
		return s.Value(&n) == s.NonDefaultValue()
	}
	if s.Kind == setting.Shards {
		return len(n.Shards) == 2
	}
	data, err := json.Marshal(n)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(string(data), settingJSON(s))
}

// TestEverySetting takes each row of the table through a creation, an update, a tenant's view and a restored copy.
func TestEverySetting(t *testing.T) {
	notCopied, hidden := []string{"labels", "read-only", "suspended"}, []string{"labels", "group", "group-selector"}
	for s := range setting.All() {
		t.Run(s.Name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				w := newWorld(t)
				w.must(&raftfsm.ConfigureGroup{GroupID: 1, Labels: &[]raftfsm.SetLabel{{Key: "a", Value: "b"}}})
				stored := func(name string) adminapi.Namespace { return namespaceJSON(w.fsm.State().NamespaceByName(name)) }
				change := func(method, path, name, fields string) {
					t.Helper()
					if s.Name == "eviction" {
						fields += `,"limits":{"keys":{"hard":5}}`
					}
					if resp, p := w.request(method, path, "{"+fields+"}"); resp.StatusCode != http.StatusOK || !hasSetting(t, s, stored(name)) {
						t.Fatalf("%s {%s}: %+v, and the namespace is %+v", method, fields, p, stored(name))
					}
				}
				if s.SettableAtCreation() {
					change(http.MethodPost, "/v1/namespaces", "created", `"name":"created",`+settingJSON(s))
				}
				if s.Kind == setting.Shards { // No update changes it; shards_test.go has its cases.
					return
				}
				w.must(&raftfsm.CreateNamespace{Name: "acme"})
				if s.Kind != setting.Group {
					change(http.MethodPatch, "/v1/namespaces/acme", "acme", settingJSON(s))
				}
				if visible := hasSetting(t, s, tenantView(new(stored("acme")))); visible != s.Tenant || visible && slices.Contains(hidden, s.Name) {
					t.Errorf("visible to the tenant: %t", visible)
				}
				w.must(&raftfsm.RestoreNamespace{Source: "acme", Name: "copy"})
				if copied := hasSetting(t, s, stored("copy")); copied == slices.Contains(notCopied, s.Name) {
					t.Errorf("copied by a restore: %t", copied)
				}
				if s.Kind == setting.Switch {
					w.request(http.MethodPatch, "/v1/namespaces/acme", fmt.Sprintf("{%q:false}", s.JSONName()))
					if hasSetting(t, s, stored("acme")) {
						t.Error("the switch can't be turned off")
					}
				}
			})
		})
	}
}

// A row's Format must be the first format version in which the state machine accepts the setting.
func TestFormatOfEverySetting(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for s := range setting.All() {
			if s.Kind == setting.Group || s.Kind == setting.Shards { // An update has no such fields.
				continue
			}
			for format := max(s.Format, 2) - 1; format <= max(s.Format, 1); format++ {
				w := newWorldOf(t, format)
				w.must(&raftfsm.CreateNamespace{Name: "acme", Limits: []raftfsm.SetLimit{{Kind: raftfsm.LimitKeys, Hard: 5}}})
				resp, p := w.request(http.MethodPatch, "/v1/namespaces/acme", "{"+settingJSON(s)+"}")
				if accepted := resp.StatusCode == http.StatusOK; accepted != (format >= s.Format) {
					t.Errorf("%s at format version %d: %d %+v", s.Name, format, resp.StatusCode, p)
				}
			}
		}
	})
}

func TestLimitNames(t *testing.T) {
	if got, want := fmt.Sprint(setting.LimitNames()), fmt.Sprint(raftfsm.LimitKinds()); got != want {
		t.Errorf("the table of settings has the limits %s, and the state machine has %s", got, want)
	}
}
