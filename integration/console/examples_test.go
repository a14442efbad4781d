package console

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// copied returns the text that an element's button copies.
func copied(p *webtest.Page, id string) string { return p.ByID(id).FirstChild.Data }

// runExample runs a program in a directory, and returns all that it has printed.
func runExample(t *testing.T, dir string, env []string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*cluster.ClientWait) // It may have to be compiled.
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), append(env, "no_proxy=*")...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestHTTPClientAddress(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	p := cluster.StartServer(t)
	token := p.CreateNamespace("acme")
	tenant, admin := httpSignIn(t, p, token), httpSignIn(t, p, p.AdminToken())
	wantSecretPage := func(scheme, address string) {
		t.Helper()
		for _, page := range []*webtest.Page{admin.Get("/namespaces/acme/tokens/new").Submit(), admin.Get("/new-namespace").Submit("name", address)} {
			if got, want := copied(page, "connection-string"), scheme+"://default:"+copied(page, "secret")+"@"+address; got != want {
				t.Errorf("%s shows %s, want %s", page.Path, got, want)
			}
		}
	}
	tenant.Get("/namespaces/acme/connect").Want(http.StatusOK, "Address "+p.RESPAddr+" TLS Off")
	wantSecretPage("redis", p.RESPAddr)
	named := admin.Get("/namespaces/acme/tokens/new").Submit("user", "web")
	if got, want := copied(named, "connection-string"), "redis://web:"+copied(named, "secret")+"@"+p.RESPAddr; got != want {
		t.Errorf("a token with a user name has the URL %s, want %s", got, want)
	}

	p.StartDataNode().WaitReady()
	if page := tenant.Get("/namespaces/acme/connect").Want(http.StatusOK, "Address Not set", "client-url"); strings.Contains(page.Body, p.RESPAddr) {
		t.Error("a cluster without client-url shows a node's address")
	}
	wantSecretPage("redis", "HOST:6379")

	p.Stop()
	p.Args = []string{"--client-url", "rediss://atoll.example"}
	p.Restart()
	tenant.Get("/namespaces/acme/connect").Want(http.StatusOK, "Address atoll.example:6379 TLS Required")
	wantSecretPage("rediss", "atoll.example:6379")
}

// TestConnectSnippets runs the programs of the Connect tab as they are shown, with and without TLS and cluster mode.
func TestConnectSnippets(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.NeedProgram(t, "openssl")
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "cert"), filepath.Join(dir, "key")
	if out, err := runExample(t, dir, nil, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=127.0.0.1",
		"-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", cert); err != nil {
		t.Fatal(err, out)
	}
	cluster.Must(t, os.Symlink("/usr/share/nodejs", filepath.Join(dir, "node_modules")))
	clients := []struct {
		id, tool, file string
		probe, run     []string
	}{
		{"redis-cli", "redis-cli", "main.sh", []string{"redis-cli", "--version"}, []string{"sh"}},
		{"python", "python3-redis", "main.py", []string{"/usr/bin/python3", "-c", "import redis"}, []string{"/usr/bin/python3"}},
		{"node", "node-redis", "main.mjs", []string{"node", "-e", "require('/usr/share/nodejs/redis')"}, []string{"node"}},
		{"go", "go", "main.go", []string{"go", "version"}, []string{"go", "run"}},
		{"php", "php-redis", "main.php", []string{"php", "--ri", "redis"}, []string{"php"}},
		{"ruby", "sidekiq", "main.rb", []string{"ruby", "-rredis", "-e", ""}, []string{"ruby"}}, // Sidekiq's package brings redis-rb.
	}
	for transport, args := range map[string][]string{"plain": nil, "TLS": {"--resp-tls-addr", porttest.Addr(t), "--resp-tls-cert", cert, "--resp-tls-key", key}} {
		p := cluster.StartServer(t, args...)
		for name, clusterMode := range map[string]bool{"ordinary": false, "cluster": true} {
			token := p.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, ClusterMode: clusterMode})
			cluster.Must(t, p.Redis(token).Set(t.Context(), "greeting", "hello-"+name, 0).Err())
			page := httpSignIn(t, p, token).Get("/namespaces/" + name + "/connect")
			env := []string{"REDIS_TOKEN=" + token, "SSL_CERT_FILE=" + cert, "NODE_EXTRA_CA_CERTS=" + cert, "NODE_PATH=/usr/share/nodejs"}
			for _, c := range clients {
				t.Run(transport+"/"+name+"/"+c.id, func(t *testing.T) {
					if clusterMode || transport != "TLS" {
						sizetest.LongOnly(t)
					}
					cluster.NeedProbe(t, c.tool, env, c.probe...)
					snippet, file := copied(page, c.id), filepath.Join(dir, c.file)
					cluster.Must(t, os.WriteFile(file, []byte(snippet), 0o600))
					if out, err := runExample(t, "", env, slices.Concat(c.run, []string{file})...); err != nil || !strings.HasPrefix(out, "hello-"+name) {
						t.Errorf("%s\nprints %s%v", snippet, out, err)
					}
					// An ordinary client works in cluster mode too, as long as there is one node.
					if got := strings.Contains(strings.ToLower(snippet), "cluster") || strings.Contains(snippet, " -c "); got != clusterMode {
						t.Errorf("this is the wrong kind of client:\n%s", snippet)
					}
				})
			}
			if spring := copied(page, "spring"); strings.Contains(spring, "ssl.enabled") != (args != nil) || strings.Contains(spring, "cluster.nodes") != clusterMode {
				t.Errorf("%s, %s:\n%s", transport, name, spring)
			}
		}
	}
}

// TestCurlLines pastes the API reference's commands into a shell.
func TestCurlLines(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.NeedProgram(t, "curl")
	p, dir := cluster.StartServer(t), t.TempDir()
	b := httpSignIn(t, p, p.AdminToken())
	line := func(operation string) string { return copied(b.Get("/reference?operation="+operation), "curl") }
	paste := func(operation, want string, env ...string) {
		t.Helper()
		if out, _ := runExample(t, dir, append(env, "ATOLL_TOKEN="+p.AdminToken()), "sh", "-c", line(operation)); !strings.Contains(out, want) {
			t.Errorf("%s\nprints %s\nwant %s", line(operation), out, want)
		}
	}
	paste("healthz", `{"status":"ok"}`)
	paste("create-namespace", `"name":"acme"`)
	paste("update-namespace", `"name":"acme"`)
	paste("create-token", `"secret":"atoll_`)
	cluster.Must(t, p.Redis(httpToken(t, p, "acme", "read-write").Secret).Set(t.Context(), "greeting", "hello", 0).Err())
	paste("run-command", "hello")
	paste("get-key", "hello")
	paste("delete-keys", `{"count":0}`)
	paste("get-group", "ID: parameter", "ID=")
	paste("get-group", `"primary"`, "ID=1")
	paste("get-backup", "")
	if backup := cluster.ReadText(filepath.Join(dir, "backup")); !strings.Contains(backup, "acme") {
		t.Errorf("the file of get-backup has %d bytes, and not the namespace", len(backup))
	}
	paste("delete-namespace", `"in-grace"`)

	// The shell takes the command of every operation, with the right method and path.
	var doc struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	cluster.Must(t, json.Unmarshal([]byte(b.Get("/openapi.json").Body), &doc))
	for path, item := range doc.Paths {
		for method, op := range item {
			prefix, _, _ := strings.Cut(path, "{")
			out, err := runExample(t, dir, []string{"ID=1", "NAME=west"}, "sh", "-c", `curl() { echo "$@"; }; `+line(op.OperationID))
			if err != nil || !strings.Contains(out, "http://"+p.HTTPAddr+prefix) || method != "get" && !strings.HasPrefix(out, "-X "+strings.ToUpper(method)) ||
				strings.Contains(out, `"force"`) || strings.Contains(out, `"after"`) {
				t.Errorf("%s %s: %s%v", method, path, out, err)
			}
		}
	}
}
