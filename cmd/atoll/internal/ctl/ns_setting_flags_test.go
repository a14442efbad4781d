package ctl

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/admin/setting"
)

// settingForms is a value of a setting other than its default, in each form that the command line reads or writes.
type settingForms struct{ flag, json, yaml, shown string }

func formsOf(t *testing.T, s setting.Setting) settingForms {
	switch s.Kind {
	case setting.Switch:
		return settingForms{"on", "true", "true", s.Name + " true"}
	case setting.Word, setting.Text:
		return settingForms{s.Example, `"` + s.Example + `"`, s.Example, s.Name + " " + s.Example}
	case setting.Labels:
		return settingForms{"a=b", `{"a":"b"}`, "a: b", "label a b"}
	case setting.Limits:
		return settingForms{"keys=5", `{"keys":{"hard":5}}`, "keys: 5", "keys - of 5"}
	case setting.Shards:
		return settingForms{"2", "2", "2", "shards 2"}
	case setting.Group:
		return settingForms{"2", "2", "2", "group 2"}
	case setting.Selector:
		return settingForms{"a=b", `{"a":"b"}`, "a: b", "group-selector a=b"}
	}
	t.Fatalf("%s is of an unknown kind", s.Name)
	return settingForms{}
}

// TestEverySetting takes each row of the table through the flags, ns show, ns list -o yaml and ns apply.
func TestEverySetting(t *testing.T) {
	for s := range setting.All() {
		t.Run(s.Name, func(t *testing.T) {
			forms := formsOf(t, s)
			field := fmt.Sprintf("%q:%s", s.JSONName(), forms.json)
			const blank = `{"name":"acme"}`
			with := `{"name":"acme",` + field + `}`
			if s.Name == "suspended" {
				with, forms.shown = `{"name":"acme","state":"suspended"}`, "state suspended"
			}
			// run returns a command's output and its requests for changes, against an API that has these namespaces.
			run := func(have, stdin string, args ...string) (stdout, changes string) {
				t.Helper()
				var a *api
				a = newAPI(t, func(w http.ResponseWriter, r *http.Request) {
					switch {
					case r.Method != http.MethodGet:
						changes += a.bodies[len(a.bodies)-1]
						answer(200, `{}`)(w, r)
					case r.URL.Path == "/v1/namespaces":
						answer(200, `{"namespaces":[`+have+`]}`)(w, r)
					case r.URL.Path == "/v1/namespaces/acme":
						answer(200, have)(w, r)
					default:
						answer(200, `{"groups":[{"id":1,"labels":{"a":"b"}}]}`)(w, r)
					}
				})
				stdout, stderr, code := a.cli(stdin, args...)
				if code != 0 {
					t.Fatalf("atoll %q: exit code %d, stderr %q", args, code, stderr)
				}
				return stdout, changes
			}
			want := func(what, got, part string) {
				t.Helper()
				if !strings.Contains(strings.Join(strings.Fields(got), " "), part) {
					t.Errorf("%s: %q is not in %q", what, part, got)
				}
			}

			flag := "--" + s.FlagName() + "=" + forms.flag
			if s.UpdateHelp != "" {
				_, sent := run(blank, "", "ns", "update", "acme", flag)
				want("ns update", sent, "{"+field+"}")
			}
			if s.Kind == setting.Switch {
				flag = "--" + s.FlagName()
			}
			if s.SettableAtCreation() {
				_, sent := run("", "", "ns", "create", "acme", "--no-token", flag)
				want("ns create", sent, with)
			}
			if s.Kind == setting.Shards {
				with = `{"name":"acme","shards":[{},{}]}`
			}
			shown, _ := run(with, "", "ns", "show", "acme")
			want("ns show", shown, forms.shown)

			file, _ := run(with, "", "ns", "list", "-o", "yaml")
			want("ns list -o yaml", file, s.Name+": "+forms.yaml)
			diff, _ := run(with, file, "ns", "apply", "-y", "-f", "-")
			want("ns apply without a difference", diff, "nothing to do")
			diff, sent := run("", file, "ns", "apply", "-y", "-f", "-")
			want("ns apply to a new namespace", diff, "+ create acme "+s.FlagName())
			want("ns apply to a new namespace", sent, field)
			if s.Kind != setting.Group && s.Kind != setting.Shards {
				diff, sent = run(blank, file, "ns", "apply", "-y", "-f", "-")
				want("ns apply to an existing namespace", diff, "~ update acme "+s.FlagName())
				want("ns apply to an existing namespace", sent, "{"+field+"}")
			}
			help, _ := run("", "", "ns", "apply", "--help")
			want("ns apply --help", help, s.Name+": ")
		})
	}
}

// Scripts read these outputs, so each keeps its order of settings. A new setting may come between them.
func TestOrderOfSettings(t *testing.T) {
	const full = `{"name":"acme","state":"suspended","durability":"local","labels":{"a":"b"},"limits":{"keys":{"hard":5}},"read_only":true,"notify_events":"xE",
		"ignore_select":true,"eviction":"allkeys-lru","group":2,"group_selector":{"a":"b"},"cluster_mode":true,"move":{"to":3,"state":"failed"}}`
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/namespaces/acme" {
			answer(200, full)(w, r)
		} else {
			answer(200, `{"namespaces":[`+full+`]}`)(w, r)
		}
	})
	shown, _, _ := a.cli("", "ns", "show", "acme")
	file, _, _ := a.cli("", "ns", "list", "-o", "yaml")
	diff, _, _ := a.cli(strings.Replace(file, "acme", "fresh", 1), "ns", "apply", "--dry-run", "-f", "-")
	for _, c := range []struct{ text, order string }{
		{shown, "state read-only durability notify-events ignore-select cluster-mode group group-selector move eviction label keys created"},
		{file, "durability labels limits eviction notify-events ignore-select cluster-mode read-only suspended tokens group group-selector"},
		{diff, "durability label limit eviction suspended read-only notify-events ignore-select cluster-mode group-selector group"},
	} {
		rest := strings.Fields(c.order)
		for line := range strings.Lines(c.text) {
			if len(rest) > 0 && strings.TrimSuffix(strings.Fields(line)[0], ":") == rest[0] {
				rest = rest[1:]
			}
		}
		if len(rest) > 0 {
			t.Errorf("%s is missing or out of order in\n%s", rest[0], c.text)
		}
	}
}
