package ctl

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// fill sets every field of v to a non-zero value, recursively.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64, reflect.Int32:
		v.SetInt(7)
	case reflect.Uint64, reflect.Uint32:
		v.SetUint(7)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Map:
		value := reflect.New(v.Type().Elem()).Elem()
		fill(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("x"), value)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			v.Set(reflect.ValueOf(time.Date(2100, 1, 2, 3, 4, 5, 6000000, time.UTC)))
			return
		}
		for _, field := range v.Fields() {
			if field.CanSet() {
				fill(field)
			}
		}
	}
}

func fullNamespace() adminapi.Namespace {
	var n adminapi.Namespace
	fill(reflect.ValueOf(&n).Elem())
	n.State, n.Durability, n.NotifyEvents = adminapi.StateSuspended, "local", "xE"
	n.Shards = make([]adminapi.Shard, 2)
	return n
}

// listedYAML returns the output of "ns list -o yaml" for the given namespaces.
func listedYAML(t *testing.T, tokens []adminapi.Token, list ...adminapi.Namespace) string {
	t.Helper()
	var d manifest
	for _, n := range list {
		d.Namespaces = append(d.Namespaces, specOf(n, tokens, time.Now()))
	}
	var out bytes.Buffer
	if err := writeManifest(&out, d); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func mustReadManifest(t *testing.T, text string) manifest {
	t.Helper()
	d, err := readManifest("-", strings.NewReader(text))
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return d
}

// Every setting of a namespace or token that the API can change must be printed by ns list -o yaml, and be requested by
// ns apply.
func TestEverySettingIsDeclared(t *testing.T) {
	n := fullNamespace()
	var token adminapi.Token
	fill(reflect.ValueOf(&token).Elem())
	token.Role, token.Rules, token.ReplacedBy = "read-only", "-flushall", ""
	text := listedYAML(t, []adminapi.Token{token}, n)
	d := mustReadManifest(t, text)
	existing := clusterTokens{byNamespace: map[string][]adminapi.Token{n.Name: {token}}, now: time.Now(), prune: true}
	if steps, err := diffNamespaces(d, []adminapi.Namespace{n}, existing); err != nil || len(steps) != 0 {
		t.Errorf("applied where it was listed: %+v, %v", steps, err)
	}

	blank := adminapi.Namespace{Name: n.Name, State: adminapi.StateActive, Durability: "async"}
	existing.byNamespace[n.Name] = []adminapi.Token{{ID: token.ID, Role: token.Role, Exempt: token.Exempt}}
	steps, err := diffNamespaces(d, []adminapi.Namespace{blank}, existing)
	if err != nil || len(steps) != 1 || steps[0].update == nil || len(steps[0].tokens) != 1 || steps[0].tokens[0].update == nil {
		t.Fatalf("%+v, %v", steps, err)
	}
	complete(t, *steps[0].update, "Name") // Name would rename the namespace.
	complete(t, *steps[0].tokens[0].update)
	existing.byNamespace = nil
	if steps, err = diffNamespaces(d, nil, existing); err != nil || len(steps) != 1 || steps[0].create == nil || len(steps[0].tokens) != 1 {
		t.Fatalf("%+v, %v", steps, err)
	}
	complete(t, *steps[0].create, "Token") // Tokens have their own requests.
	complete(t, *steps[0].tokens[0].create, "Secret", "AllowShort", "Hash")
	if !strings.Contains(text, "hash: x\n") {
		t.Errorf("the hash is not in\n%s", text)
	}
}

// complete checks that every exported field of a request is set, except those named in but.
func complete(t *testing.T, request any, but ...string) {
	t.Helper()
	v := reflect.ValueOf(request)
	for i := range v.NumField() {
		if f := v.Type().Field(i); f.IsExported() && v.Field(i).IsZero() && !slices.Contains(but, f.Name) {
			t.Errorf("%T lacks %s: ns list -o yaml or ns apply doesn't know it", request, f.Name)
		}
	}
}

// Any label value must survive a round trip through a manifest, which must contain no raw control characters.
func TestManifestRoundTripsOddLabels(t *testing.T) {
	values := []string{
		"", " ", "yes", "1e3", "0x1f", "1:30", "~", "null", "- a", "a: b", "#c", "it's", `"`, "\\", "2026-12-22", "é", "\u202eabc", "\u2028", "\u0085", "\ufeff", "😀", "\U000e0041", "%TAG", "@x", "`", "!!str x",
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var b strings.Builder
		for range random.IntN(8) {
			if r := rune(random.IntN(0x3000)); r >= ' ' && r != 0x7f {
				b.WriteRune(r)
			}
		}
		values = append(values, b.String())
	}
	n := adminapi.Namespace{Name: "a", Labels: map[string]string{}, Limits: map[string]adminapi.Limit{
		"keys": {Hard: 1<<63 - 1, Soft: 59}, "bytes": {Soft: 10 << 30}, "connections": {Hard: 100, Soft: 59},
	}}
	for i, v := range values {
		n.Labels[fmt.Sprint("l", i)] = v
	}
	text := listedYAML(t, nil, n)
	if i := strings.IndexFunc(text, func(r rune) bool { return r != '\n' && cli.Escape(string(r)) != string(r) }); i >= 0 {
		t.Errorf("%q is printed as it is", text[i:i+8])
	}
	steps, err := diffNamespaces(mustReadManifest(t, text), []adminapi.Namespace{n}, clusterTokens{})
	if err != nil || len(steps) != 0 {
		t.Errorf("%+v, %v", steps, err)
	}
}

// A manifest means the same in all the forms that people, editors and programs write.
func TestFormsOfDeclarations(t *testing.T) {
	const plainForm = "namespaces:\n- name: acme\n  labels: {env: prod}\n  limits: {keys: 1000, bytes: 10GiB:8GiB}\n  read-only: true\n- name: shop\n  labels: {env: prod}\n"
	want := fmt.Sprintf("%+v", manifestText(mustReadManifest(t, plainForm)))
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(plainForm)
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"CRLF":            strings.ReplaceAll(plainForm, "\n", "\r\n"),
		"byte-order mark": "\ufeff" + plainForm,
		"UTF-16":          utf16,
		"comments":        "# tenants\n\n" + strings.ReplaceAll(plainForm, "\n", "   # why\n"),
		"order of keys":   "namespaces:\n- limits: {bytes: 10GiB:8GiB, keys: 1000}\n  read-only: yes\n  labels: {env: prod}\n  name: acme\n- {labels: {env: prod}, name: shop}\n",
		"anchors":         "x-all: &all\n  labels: &labels {env: prod}\nnamespaces:\n- <<: *all\n  name: acme\n  limits: {keys: 1_000, bytes: 10GiB:8GiB}\n  read-only: true\n- {name: shop, labels: *labels}\n",
		"documents":       "---\nnamespaces:\n- {name: acme, labels: {env: prod}, limits: {keys: 1000, bytes: 10GiB:8GiB}, read-only: true}\n...\n---\n\ufeff# shop\nnamespaces:\n- {name: shop, labels: {env: prod}}\n---\n",
		"JSON":            "{\"namespaces\": [\n\t{\"name\": \"acme\", \"labels\": {\"env\": \"prod\"},\n\t \"limits\": {\"keys\": 1000, \"bytes\": \"10GiB:8GiB\"}, \"read-only\": true},\n\t{\"name\":\"shop\",\"labels\":{\"env\":\"prod\"}}]}",
	} {
		d, err := readManifest("-", strings.NewReader(text))
		if got := fmt.Sprintf("%+v", manifestText(d)); err != nil || got != want {
			t.Errorf("%s: %v\n%s\nwant\n%s", name, err, got, want)
		}
	}

	for text, want := range map[string]string{
		`{"namespaces": [{"name": "a", "labels": {"x": "\\ud83d \ud83d\ude00 \u00e9"}}]}`: `\ud83d 😀 é`, // as Python writes JSON
		`namespaces: [{name: a, labels: {x: "\U0001F600"}}]`:                              "😀",
	} {
		if d := mustReadManifest(t, text); (*d.Namespaces[0].Labels)["x"] != want {
			t.Errorf("%s: %q", text, (*d.Namespaces[0].Labels)["x"])
		}
	}
	for _, at := range []string{"2030-01-01T00:00:00Z", "2030-01-01 00:00:00Z", "'2030-01-01T01:00:00+01:00'"} {
		d := mustReadManifest(t, "namespaces: [{name: a, tokens: [{label: x, expires-at: "+at+"}]}]")
		if got := (*d.Namespaces[0].Tokens)[0].Expires.String(); got != "2030-01-01T00:00:00Z" {
			t.Errorf("%s is read as %s", at, got)
		}
	}

	dir := t.TempDir()
	for name, text := range map[string]string{
		"a.yaml": "namespaces:\n- name: acme\n", "b.yml": "\ufeffnamespaces: [{name: shop}]", "c.json": `{"namespaces": []}`, ".d.yaml": "{", "README": "{",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if d, err := readManifest(dir, nil); err != nil || len(d.Namespaces) != 2 || d.Namespaces[1].Name != "shop" {
		t.Errorf("a directory: %+v, %v", d, err)
	}
	if _, err := readManifest(t.TempDir(), nil); err == nil {
		t.Error("an empty directory declares something")
	}
}

func manifestText(d manifest) string {
	var out bytes.Buffer
	if err := writeManifest(&out, d); err != nil {
		return err.Error()
	}
	return out.String()
}

// FuzzManifest reads any text. The result must be an error, or a manifest that survives a round trip.
func FuzzManifest(f *testing.F) {
	for _, s := range []string{
		"namespaces:\n- name: acme\n  limits: {keys: 1000:59, bytes: 10GiB}\n  labels: {a: b}\n  tokens: [{label: web, expires-at: never}]\n",
		"x-a: &a {name: b}\nnamespaces: [*a]\n---\nnamespaces: []\n", "{\"namespaces\": [{\"name\": \"a\", \"read-only\": true}]}", "\ufeff{}", "a: &a [*a]\n", "",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := readManifest("-", strings.NewReader(text))
		if err != nil {
			return
		}
		first := manifestText(d)
		again, err := readManifest("-", strings.NewReader(first))
		if second := manifestText(again); err != nil || first != second {
			t.Errorf("%v\n%s\nwas read again as\n%s", err, first, second)
		}
	})
}
