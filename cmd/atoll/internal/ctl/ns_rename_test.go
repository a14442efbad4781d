package ctl

import (
	"strings"
	"testing"
)

// The API names a restore's destination as it is called now. Another namespace may have taken the name in the request.
func TestTokenOfACopyThatWasRenamed(t *testing.T) {
	a := newAPI(t, answer(200, `{"restore":{"id":"r1","state":"running","into":"copy"},"restores":[{"id":"r1","state":"done","into":"renamed"}]}`))
	_, stderr, code := a.cli("", "ns", "clone", "acme", "copy")
	if last := a.bodies[len(a.bodies)-1]; code != 0 || !strings.HasPrefix(last, "POST /v1/namespaces/renamed/tokens") {
		t.Errorf("exit code %d, stderr %q, last request %q", code, stderr, last)
	}
}
