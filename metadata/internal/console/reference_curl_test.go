package console

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
)

func TestCurlUsesTheConsolesAddress(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		const page = "/reference?operation=get-namespace"
		n.signIn("").Get(page).Want(http.StatusOK, `curl "`+n.url+`/v1/namespaces/acme"`)
		n.signIn("").Get(page, "X-Forwarded-Proto", "https").Want(http.StatusOK, `curl "https://127.0.0.1:`)
		n.signIn(n.createNamespace("$(a)!`b`").Token.Secret).Get(page).Want(http.StatusOK, `/v1/namespaces/%24%28a%29%21%60b%60"`)

		b := webtest.NewClientOn(t, hosttest.Machine(), n.serve(n.console("http://proxy.example")))
		session := b.Get("/sign-in").Submit("token", n.adminToken).Header.Get("Set-Cookie")
		b.Get(page).Want(http.StatusOK, `curl "http://proxy.example/v1/`)
		r, w := httptest.NewRequest(http.MethodGet, "http://proxy.example/atoll"+page, nil), httptest.NewRecorder()
		r.Header.Set("Cookie", session)
		n.console("http://proxy.example/atoll/").ServeHTTP(w, r)
		if body := w.Body.String(); !strings.Contains(body, "http://proxy.example/atoll/v1/") {
			t.Errorf("behind a proxy that passes its host on: %d %s", w.Code, body)
		}
	})
}

func TestCurlQuotesTheBody(t *testing.T) {
	const body = `{"command":"SET it's \"$HOME\" ` + "`id`" + ` \\n!"}`
	var op apiOperation
	if err := json.Unmarshal([]byte(`{"requestBody":{"content":{"application/json":{"schema":{},"example":`+body+`}}}}`), &op); err != nil {
		t.Fatal(err)
	}
	op.Method, op.Path = http.MethodPost, "/v1/x"
	command := new(openAPI).curl(&op, "http://localhost", "").Command
	out, err := exec.Command("sh", "-c", `curl() { printf '%s\n' "$@"; }; `+command).Output()
	if want := "-X\nPOST\nhttp://localhost/v1/x\n-H\nContent-Type: application/json\n-d\n" + body + "\n"; err != nil || string(out) != want {
		t.Errorf("%s\nhas the arguments\n%s%v", command, out, err)
	}
}
