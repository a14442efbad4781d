package security

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// canaries maps a description to a secret that must not leak.
type canaries map[string]string

// add returns a new unique secret, and records it.
func (c canaries) add(what string) string {
	c[what] = fmt.Sprintf("canary-%s-%d-wxyz", strings.ReplaceAll(what, " ", "-"), len(c))
	return c[what]
}

// find returns the secrets that text contains in plain, in hex or in base64.
func (c canaries) find(text []byte) (found []string) {
	for what, secret := range c {
		for form, s := range map[string]string{
			"": secret, " in hex": hex.EncodeToString([]byte(secret)),
			" in base64": strings.TrimRight(base64.StdEncoding.EncodeToString([]byte(secret[:len(secret)/3*3])), "="),
		} {
			if bytes.Contains(text, []byte(s)) {
				found = append(found, what+form)
			}
		}
	}
	return found
}

// check fails the test for every secret that text contains.
func (c canaries) check(t *testing.T, where string, text []byte) {
	t.Helper()
	for _, what := range c.find(text) {
		t.Errorf("%s holds the %s", where, what)
	}
}

// useSecrets sends secrets to the server through every interface, and returns a tenant's token.
func useSecrets(t *testing.T, s *cluster.Process, secrets canaries) (tenant string) {
	t.Helper()
	ctx, api := context.Background(), s.Admin()
	secrets["admin token"] = s.AdminToken()
	if _, err := s.Do(ctx, s.AdminToken(), "CONFIG", "SET", "slowlog-log-slower-than", "0"); err != nil {
		t.Fatal(err)
	}
	chosen := secrets.add("secret that the API's caller chose")
	created, err := api.CreateNamespace(ctx, adminapi.CreateNamespace{Name: "acme", Token: &adminapi.CreateToken{Secret: chosen}}, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(t, err)
	key := secrets.add("idempotency key")
	made, err := api.CreateToken(ctx, "acme", adminapi.CreateToken{Label: "made"}, adminapi.WithIdempotencyKey(key), adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(t, err)
	secrets["secret that was made"] = made.Token.Secret
	rotated, err := api.RotateToken(ctx, "acme", created.Token.ID, adminapi.RotateToken{Secret: secrets.add("secret of a rotation"), OverlapMs: 3_600_000})
	if err != nil || rotated.Token.ID == "" {
		t.Fatalf("rotate: %v", err)
	}
	s.MustCLI("ns", "create", "globex", "--secret", secrets.add("secret of the command line"))
	secrets["join token"] = s.Invite(adminapi.CreateInvite{})
	joiner := cluster.NewProcess(t, "meta", "--join", s.ClusterAddr)
	joiner.JoinToken = secrets["join token"]
	joiner.Start()
	joiner.WaitFailure("not for a node with the role meta")
	secrets.check(t, "the log of a node that was refused", []byte(joiner.Log()))
	wrong, err := cluster.NewAdminClient(s.HTTPAddr, secrets.add("wrong bearer"))
	cluster.Must(t, err)
	defer wrong.Close()
	if _, err := wrong.Nodes(ctx); err == nil {
		t.Error("a wrong bearer was taken")
	}
	for _, refused := range [][]any{
		{"AUTH", secrets.add("wrong token")}, {"AUTH", "acme", secrets.add("wrong token of a name")}, {"HELLO", "3", "AUTH", "default", secrets.add("wrong token of HELLO")},
		{"AUTH", "a", "b", secrets.add("third word of AUTH")}, {"HELLO", "9", "AUTH", "default", secrets.add("token of a wrong HELLO")},
		{"CONFIG", "SET", "requirepass", secrets.add("password of CONFIG SET")},
		{"NAMESPACE", "ADD", "acme", secrets.add("token of a namespace that exists")}, {"NAMESPACE", "ADD", secrets.add("token without a name")},
	} {
		if _, err := s.Do(ctx, "", refused...); err == nil {
			t.Errorf("%v was taken", refused[:2])
		}
	}
	for _, taken := range [][]any{
		{"NAMESPACE", "ADD", "initech", secrets.add("token of NAMESPACE ADD")}, {"NAMESPACE", "SET", "initech", secrets.add("token of NAMESPACE SET")},
		{"HELLO", "3", "AUTH", "default", chosen}, {"AUTH", made.Token.Secret}, {"AUTH", "acme", chosen},
	} {
		if _, err := s.Do(ctx, s.AdminToken(), taken...); err != nil {
			t.Errorf("%v: %v", taken[:2], err)
		}
	}
	return chosen
}

// TestNoSecretLeaks sends secrets to a server that logs at debug level, and searches all its files, logs and replies
// for them. Only the admin token's file may contain a secret.
func TestNoSecretLeaks(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	ports := porttest.Addrs(t, 2)
	s := cluster.StartServer(t, "--log-level", "debug", "--metrics-addr", ports[0], "--pprof-addr", ports[1])
	ctx, secrets := context.Background(), canaries{}
	monitor := startMonitor(t, s)
	tenant := useSecrets(t, s, secrets)
	for _, token := range []string{tenant, s.AdminToken()} {
		who := "a tenant's "
		if token != tenant {
			who = "an admin's "
		}
		for _, words := range [][]any{{"INFO", "everything"}, {"CLIENT", "LIST"}, {"SLOWLOG", "GET", "1000"}, {"CONFIG", "GET", "*"}, {"LATENCY", "LATEST"}, {"CLIENT", "INFO"}} {
			got, err := s.Do(ctx, token, words...)
			if err != nil {
				t.Errorf("%v: %v", words, err)
			}
			secrets.check(t, who+fmt.Sprint(words...), fmt.Append(nil, got))
		}
	}
	if _, err := s.Do(ctx, s.AdminToken(), "NAMESPACE", "GET", "*"); err != nil {
		t.Error(err)
	}
	text, err := cluster.HTTPGet(ctx, "http://"+ports[0]+"/metrics")
	cluster.Must(t, err)
	secrets.check(t, "/metrics", []byte(text))
	for _, path := range []string{"namespaces", "namespaces/acme", "namespaces/acme/tokens", "namespaces/initech/tokens", "nodes", "groups", "cluster", "audit"} {
		secrets.check(t, "/v1/"+path, apiGet(t, s, "/v1/"+path))
	}
	bundle := filepath.Join(t.TempDir(), "bundle.tar.gz")
	if out, stderr, err := s.CLI("debug", "bundle", bundle, "--resp-addr", s.RESPAddr, "--profile", "0s", "--pprof-addr", ports[1]); err != nil {
		t.Fatalf("bundle: %v %s %s", err, out, stderr)
	}
	for name, data := range cluster.ReadBundle(t, bundle) {
		secrets.check(t, "the bundle's "+name, []byte(data))
	}
	heard := monitor()
	if !strings.Contains(heard, "AUTH") && !strings.Contains(heard, "CLIENT") {
		t.Errorf("MONITOR heard nothing:\n%s", cluster.Tail(heard))
	}
	secrets.check(t, "MONITOR", []byte(heard))
	checkFiles(t, s, secrets)
	s.Signal(syscall.SIGQUIT)
	<-s.Exited
	if !strings.Contains(s.Log(), "goroutine ") {
		t.Error("SIGQUIT left no dump")
	}
	secrets.check(t, "the log with the dump of SIGQUIT", []byte(s.Log()))
	checkFiles(t, s, secrets)
	s.Restart()
	secrets.check(t, "the log of another start", []byte(s.Log()))
	if _, err := s.Do(ctx, tenant, "PING"); err != nil {
		t.Errorf("the token doesn't work any more: %v", err)
	}
}

// startMonitor runs MONITOR as an admin. The returned function returns its output so far.
func startMonitor(t *testing.T, s *cluster.Process) func() string {
	nextLine := cluster.DialMonitor(t, "tcp", s.RESPAddr, s.AdminToken())
	return func() string {
		const sign = "the-last-command"
		_, err := s.Do(t.Context(), "", "ECHO", sign)
		cluster.Must(t, err)
		var all strings.Builder
		for !strings.Contains(all.String(), sign) {
			all.WriteString(nextLine())
		}
		return all.String()
	}
}

// apiGet returns the raw body of a response of the admin API.
func apiGet(t *testing.T, s *cluster.Process, path string) []byte {
	t.Helper()
	r, err := http.NewRequestWithContext(context.Background(), http.MethodGet, "http://"+s.HTTPAddr+path, nil)
	cluster.Must(t, err)
	r.Header.Set("Authorization", "Bearer "+s.AdminToken())
	resp, err := http.DefaultClient.Do(r)
	cluster.Must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("%s: %s %v %s", path, resp.Status, err, body)
	}
	return body
}

// checkFiles searches every file of the data directory for secrets: Raft's log and store, views, sstables and the replication log.
func checkFiles(t *testing.T, s *cluster.Process, secrets canaries) {
	t.Helper()
	var names []string
	err := filepath.WalkDir(s.Dir, func(name string, d fs.DirEntry, err error) error {
		if os.IsNotExist(err) { // a scheduled save has renamed its directory
			return nil
		}
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(name)
		if os.IsNotExist(err) { // The running store has removed the file.
			return nil
		}
		short := strings.TrimPrefix(name, s.Dir+"/")
		names = append(names, short)
		if short == "admin-token" {
			if found := secrets.find(data); !slices.Equal(found, []string{"admin token"}) { // This shows that find works.
				t.Errorf("the admin token's file holds %q", found)
			}
			return err
		}
		secrets.check(t, short, data)
		return err
	})
	cluster.Must(t, err)
	for _, part := range []string{"admin-token", "meta/", "data/"} {
		if !slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, part) }) {
			t.Errorf("%s is not among the files %v", part, names)
		}
	}
}
