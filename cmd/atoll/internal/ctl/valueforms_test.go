package ctl

import (
	"strings"
	"testing"
)

// A limit has the same meaning in a flag and in a file. An invalid one is rejected in both, with a hint.
func TestLimitsInFlagsAndFiles(t *testing.T) {
	for _, tt := range []struct{ name, value, sent, refusal string }{
		{"bytes", "1Gi", `"bytes":{"hard":1073741824}`, ""},
		{"bytes", "1.5Gi:512Mi", `"bytes":{"soft":536870912,"hard":1610612736}`, ""},
		{"keys", "100k", `"keys":{"hard":100000}`, ""},
		{"keys", "1.1M:1_000", `"keys":{"soft":1000,"hard":1100000}`, ""},
		{"keys", "1KiB", `"keys":{"hard":1024}`, ""},
		{"keys", "none", `{"name":"a","limits":{"keys":{}}}`, ""},
		{"commands-per-second", "2k", `"commands_per_second":{"hard":2000}`, ""},
		{"bytes", "512MB", "", "did you mean 512MiB?"},
		{"value-bytes", "100k", "", "did you mean 100KiB?"},
		{"keys", "1,000", "", "is not a number, such as 1000, 100k"},
		{"keys", "1.0001k", "", "is not a number"},
		{"keys", "1MB", "", "is not a number"},
	} {
		for _, args := range [][]string{{"ns", "create", "a", "--no_token", "--limit", tt.name + "=" + tt.value}, {"ns", "apply", "-y", "-f", "-"}} {
			a := newAPI(t, answer(200, `{"default_limits":{"keys":{"hard":1}}}`))
			_, stderr, code := a.cli("namespaces:\n- name: a\n  limits:\n    "+tt.name+": "+tt.value+"\n", args...)
			if (code == 0) != (tt.refusal == "") || !strings.Contains(stderr, tt.refusal) || !strings.Contains(strings.Join(a.bodies, " "), tt.sent) {
				t.Errorf("%s %s=%s: exit code %d, stderr %q, sent %q", args[1], tt.name, tt.value, code, stderr, a.bodies)
			}
		}
	}
}

func TestUnderscoresInDeclarations(t *testing.T) {
	const hyphens = "namespaces: [{name: a, read-only: true, notify-events: Ex, labels: {a_b: c}, tokens: [{label: x, expires-at: never}]}]"
	const underscores = "x_all: &all {read_only: true}\nnamespaces: [{<<: [*all], name: a, notify_events: Ex, labels: {a_b: c}, tokens: [{label: x, expires_at: never}]}]"
	if got, want := manifestText(mustReadManifest(t, underscores)), manifestText(mustReadManifest(t, hyphens)); got != want || !strings.Contains(got, "a_b") {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	for text, want := range map[string]string{
		"namespaces: [{name: a, read-only: true, read_only: false}]":             "already defined",
		"namespaces: [{name: a, limits: {value-bytes: 1, value_bytes: 2}}]":      "is set twice",
		"namespaces: [{name: a, read_onyl: true}]":                               `unknown key "read_onyl"`,
		"x-a: &a {colour: red}\nnamespaces: [{<<: *a, name: a}]":                 `line 1: unknown key "colour"`,
		"namespaces: [&a {<<: *a, name: a}]":                                     "contains itself",
		"namespaces: [{name: a, tokens: [{label: x, expires-at: 90d}]}]":         "write ttl: 90d",
		"namespaces: [{name: a, tokens: [{label: x, ttl: 90}]}]":                 "did you mean 90s?",
		"namespaces: [{name: a, tokens: [{label: x, ttl: 0s}]}]":                 "positive",
		"namespaces: [{name: a, tokens: [{id: x, ttl: 1d, expires-at: never}]}]": "both ttl and expires-at",
	} {
		if _, err := readManifest("-", strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestConfigFormsInFlags(t *testing.T) {
	a := newAPI(t, answer(200, `{}`))
	stdout, stderr, _ := a.cli("", "config", "--changed", "--max_clients", "100k", "--write_buffer", "1Gi")
	if got := strings.Join(strings.Fields(stdout), " "); !strings.Contains(got, "max-clients 100000") || !strings.Contains(got, "write-buffer 1GiB") {
		t.Errorf("flags: stdout %q, stderr %q", stdout, stderr)
	}
}

// The API treats zero as "unchanged", so the CLI must reject an explicit zero instead of sending it.
func TestNumbersInFlags(t *testing.T) {
	a := newAPI(t, answer(200, `{}`))
	for line, want := range map[string]string{
		"backup schedule --to /b --every 0":     `"--every" flag: 0 is out of bounds: expected 1m to 366d`,
		"backup schedule --every 0s":            "expected 1m to 366d",
		"backup schedule --to /b --every 500us": "expected 1m to 366d",
		"backup schedule --to /b --keep 0":      `"--keep" flag: 0 is out of bounds: expected 1 to 10000`,
		"backup schedule --keep many":           `"many" is not a number, such as`,
		"node invite --uses 5G":                 "5G is too large",
		"top --every 0":                         "out of bounds",
	} {
		if _, stderr, code := a.cli("", strings.Fields(line)...); code != 1 || !strings.Contains(stderr, want) || strings.Contains(stderr, "strconv") || len(a.bodies) > 0 {
			t.Errorf("%s: exit code %d, stderr %q, sent %q", line, code, stderr, a.bodies)
		}
		a.bodies = nil
	}
	if _, stderr, code := a.cli("", "backup", "schedule", "--keep", "1k", "--every", "90d"); code != 0 || !strings.Contains(a.bodies[0], `{"every_ms":7776000000,"keep_last":1000}`) {
		t.Errorf("exit code %d, stderr %q, sent %q", code, stderr, a.bodies)
	}
}

// Nodes of an older release send errors with gRPC's "rpc error: code = ..." prefix, which the CLI must strip.
func TestGRPCTextOfOlderNodes(t *testing.T) {
	a := newAPI(t, answer(503, `{"status":503,"detail":"ask node: rpc error: code = Unavailable desc = the disk is full"}`))
	if _, stderr, _ := a.cli("", "backup", "list"); stderr != "atoll: ask node: the disk is full\n" {
		t.Errorf("stderr %q", stderr)
	}
}

// Templates and JSON encoders write whole numbers as floats, and date(1) writes offsets without a colon.
func TestGeneratedFiles(t *testing.T) {
	const generated = "namespaces: [{name: a, limits: {keys: 1e+06, bytes: 2048.0}, tokens: [{label: x, expires-at: '2030-01-01T01:00:00+0100'}]}]"
	const typed = "namespaces: [{name: a, limits: {keys: 1M, bytes: 2Ki}, tokens: [{label: x, expires-at: '2030-01-01T00:00:00Z'}]}]"
	if got, want := manifestText(mustReadManifest(t, generated)), manifestText(mustReadManifest(t, typed)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if _, err := readManifest("-", strings.NewReader("namespaces: [{name: a, limits: {keys: 1.000}}]")); err == nil {
		t.Error("1.000 was accepted, although it may mean one or a thousand")
	}
}
