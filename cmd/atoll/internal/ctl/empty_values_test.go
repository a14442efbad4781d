package ctl

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func yamlKeysOf[T any]() (keys []string) {
	for field := range reflect.TypeFor[T]().Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); name != "" {
			keys = append(keys, name)
		}
	}
	return keys
}

// Each key and each list is tried with everything that an unset variable of a template can leave.
func TestEmptyValuesInFiles(t *testing.T) {
	a := newAPI(t, answer(200, `{}`))
	nulls := []string{"", "~", "null", "# unset", "!!null ''"}
	blanks := []string{`""`, `''`, `" \t"`, "|", "!!str"}
	for _, place := range []struct {
		command, file    string
		keys, mayBeBlank []string
	}{
		{"ns", "%s:\n- name: a\n- %s", []string{"namespaces"}, nil},
		{"ns", "namespaces:\n- %s: %s", specKeys(), []string{"notify-events"}},
		{"ns", "namespaces:\n- %s:\n  - %s", []string{"tokens"}, nil},
		{"ns", "namespaces:\n- limits:\n    %s: %s", []string{"keys", "bytes"}, nil},
		{"ns", "namespaces:\n- labels:\n    %s: %s", []string{"rules"}, []string{"rules"}},
		{"ns", "namespaces:\n- tokens:\n  - %s: %s", yamlKeysOf[tokenSpec](), []string{"label", "user"}},
		{"ns", "x-a: &a\n  %s: %s\nnamespaces:\n- tokens:\n  - <<: *a", []string{"role", "rules", "ttl"}, nil},
		{"access", "- %s: %s", yamlKeysOf[signInRuleSpec](), nil},
		{"access", "- claims:\n    %s: %s", []string{"groups"}, nil},
		{"access", "- namespace_labels:\n    %s: %s", []string{"team"}, []string{"team"}},
		{"access", "- name: a%s\n- %s", []string{""}, nil},
	} {
		for _, key := range place.keys {
			for _, value := range slices.Concat(nulls, blanks) {
				file := fmt.Sprintf(place.file+"\n", key, value)
				_, stderr, code := a.cli(file, place.command, "apply", "-f", "-", "--dry-run")
				refused := code == 1 && strings.Contains(stderr, key+": it has no value")
				if want := slices.Contains(nulls, value) || !slices.Contains(place.mayBeBlank, key); refused != want {
					t.Errorf("%q: exit code %d, %s", file, code, stderr)
				}
			}
		}
	}
}

func TestEmptyFlagsWidenNothing(t *testing.T) {
	a := newAPI(t, answer(200, `{}`))
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "admin-token"), []byte("the-admin-token"), 0o600); err != nil {
		t.Fatal(err)
	}
	for command, flags := range map[string]string{
		"token create a": "role rules ttl token",
		"ns create a":    "role rules ttl durability",
		"ns undelete 7":  "role rules ttl",
		"ns restore a --yes --at 2026-01-01T00:00:00Z": "role rules ttl into only at",
		"token update a b --label c":                   "expires",
		"token rotate a b":                             "overlap",
		"access set a --claim a=b --role viewer":       "issuer claim namespace-label",
		"ns update a --label a=b":                      "read-only limit",
		"node invite":                                  "role for ttl",
		"cluster update --default-limit keys=1":        "require-token",
	} {
		for flag := range strings.FieldsSeq(flags) {
			for _, value := range []string{"", " "} {
				a.bodies = nil
				_, stderr, code := a.cli("", append(strings.Fields(command), "--data-dir", dir, "--"+flag+"="+value)...)
				if code != 1 || !strings.Contains(stderr, "--"+flag) || strings.Contains(stderr, "unknown flag") || len(a.bodies) > 0 {
					t.Errorf("%s --%s=%q: exit code %d after %d requests, %s", command, flag, value, code, len(a.bodies), stderr)
				}
			}
		}
	}
}

func TestPruneRefusesAnyListWithoutValue(t *testing.T) {
	a := newAPI(t, answer(200, `{}`))
	_, stderr, code := a.cli("namespaces:\n---\nnamespaces: [{name: a}]", "ns", "apply", "-f", "-", "--prune", "--yes")
	if code != 1 || !strings.Contains(stderr, "has no list of namespaces") {
		t.Errorf("exit code %d, %s", code, stderr)
	}
}

func TestUnsetTimeIsNotNever(t *testing.T) {
	a := newAPI(t, answer(200, `{}`))
	_, stderr, code := a.cli("namespaces: [{name: a, tokens: [{label: b, expires-at: 0001-01-01T00:00:00Z}]}]", "ns", "apply", "-f", "-", "--dry-run")
	if code != 1 || !strings.Contains(stderr, "expected a time") {
		t.Errorf("exit code %d, %s", code, stderr)
	}
}
