package ctl

import (
	"net/http"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/access/namepin"
)

// A command's last change names the id that the namespace had in an earlier answer.
func TestCommandsPinTheirNamespace(t *testing.T) {
	const everyAnswer = `{"flushes":[{"id":1}], "namespaces":[{"id":7,"name":"shop"}], "restore":{"state":"done","into":"copy","into_id":8}}`
	for line, want := range map[string]string{
		"ns unflush shop": "7", "ns clone shop copy --no-token": "7", "ns restore shop --at 1m --into copy": "8", "ns apply -f - --yes": "7",
	} {
		var pinned string
		a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				pinned = r.Header.Get(namepin.Header)
			}
			w.Header().Set(namepin.Header, "7")
			answer(200, everyAnswer)(w, r)
		})
		if _, stderr, _ := a.cli("namespaces: [{name: shop, tokens: [{label: web}]}]", strings.Fields(line)...); pinned != want {
			t.Errorf("%s has sent the id %q: %s", line, pinned, stderr)
		}
	}
}

// Another namespace takes the name between the two lists.
func TestManifestJoinsTokensByID(t *testing.T) {
	a := newAPI(t, answer(200, `{"namespaces":[{"id":7,"name":"shop"}], "tokens":[
		{"id":"tok_own","role":"owner","namespace":"old","namespace_id":7}, {"id":"tok_foreign","role":"owner","namespace":"shop","namespace_id":8}]}`))
	if stdout, stderr, _ := a.cli("", "ns", "list", "-o", "yaml"); !strings.Contains(stdout, "tok_own") || strings.Contains(stdout, "tok_foreign") {
		t.Error(stdout, stderr)
	}
}
