package ctl

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/host/machine"
)

func answerJSON(v any) http.HandlerFunc {
	data, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return answer(200, string(data))
}

// api is a fake admin API that records requests, and answers them with a test's handler.
type api struct {
	t      *testing.T
	url    string
	mu     sync.Mutex // held while a handler runs
	bodies []string   // each request as "METHOD PATH BODY"
	tried  []string   // the dry-run requests, in the same form
	try    http.HandlerFunc
}

func newAPI(t *testing.T, h http.HandlerFunc) *api {
	t.Helper()
	a := &api{t: t, try: answer(200, `{}`)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a.mu.Lock()
		defer a.mu.Unlock()
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		line := r.Method + " " + r.URL.Path + " " + string(body)
		if r.URL.Query().Get("dry_run") == "true" {
			a.tried = append(a.tried, line)
			a.try(w, r)
			return
		}
		a.bodies = append(a.bodies, line)
		h(w, r)
	}))
	t.Cleanup(server.Close)
	a.url = server.URL
	return a
}

// answer returns a handler with a fixed response.
func answer(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body) // If the client has disconnected, the test fails elsewhere.
	}
}

// cli runs an operator's command against the API.
func (a *api) cli(stdin string, args ...string) (stdout, stderr string, code int) {
	a.t.Helper()
	var out, errs bytes.Buffer
	environ := []string{"ATOLL_ADMIN_ADDR=" + a.url, "ATOLL_TOKEN=admin-token"}
	code = run(a.t.Context(), args, environ, strings.NewReader(stdin), &out, &errs)
	a.mu.Lock() // Wait for the last handler to return.
	defer a.mu.Unlock()
	return out.String(), errs.String(), code
}

// run executes a command line against a command tree with the commands of this package.
func run(ctx context.Context, args, environ []string, stdin io.Reader, stdout, stderr io.Writer) int {
	tree := func(p *cli.Program) *cobra.Command {
		root := cli.NewRoot(p,
			cli.Group("meta", "", MetaSubcommands(p)...), NamespaceCommand(p), TokenCommand(p), AccessCommand(p), NodeCommand(p),
			GroupCommand(p), BackupCommand(p), ClusterCommand(p), TLSCommand(p), AuditCommand(p), TopCommand(p),
			StatusCommand(p), DebugCommand(p), RedisCLICommand(p), ConfigCommand(p), ConsoleCommand(p), UpgradeCommand(p),
		)
		AddCompletions(p, root)
		return root
	}
	return cli.Execute(ctx, machine.Machine{}, tree, args, environ, stdin, stdout, stderr)
}
