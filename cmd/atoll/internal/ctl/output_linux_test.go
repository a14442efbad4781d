package ctl

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/atolldb/atoll/cmd/atoll/internal/ptytest"
)

// onTerminal runs an operator's command with stdout on a terminal of 80 by 24, and returns what the terminal received.
func (a *api) onTerminal(args ...string) (screen, stderr string, code int) {
	a.t.Helper()
	display, terminal := ptytest.Open(a.t)
	if err := unix.IoctlSetWinsize(int(terminal.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 80}); err != nil {
		a.t.Fatal(err)
	}
	var out, errs bytes.Buffer
	var reader sync.WaitGroup
	reader.Go(func() { _, _ = io.Copy(&out, display) }) // ends with EIO when the terminal is closed
	code = run(a.t.Context(), args, []string{"ATOLL_ADMIN_ADDR=" + a.url, "ATOLL_TOKEN=admin-token"}, strings.NewReader(""), terminal, &errs)
	terminal.Close()
	reader.Wait()
	return strings.ReplaceAll(out.String(), "\r\n", "\n"), errs.String(), code
}

// A terminal gets the present terms, and a pipe the released columns.
func TestGroupTablesOnATerminal(t *testing.T) {
	const (
		group  = `"id":2,"primary":"a","epoch":7,"min_insync":1,"failover":"off","draining":true`
		status = `{` + group + `,"group":{` + group + `},"primary_since":"2026-01-02T03:04:05Z","last_failover":{"cause":"planned"},
			"members":[{"id":"b","role":"replica","state":"silent","in_sync":true}]}`
		plan = `{"moves":[{"namespace":"new","from":1,"to":2,"load_unknown":true},{"namespace":"idle","from":1,"to":2}]}`
	)
	for _, tt := range []struct{ line, body, terminal, piped string }{
		{"group list", `{"groups":[{` + group + `}]}`, "EPOCH SWITCHING TO EVACUATING LABELS", "EPOCH PROMOTING 2"},
		{"group status 2", status, "FAILOVER SWITCHING TO", "FAILOVER PROMOTING"},
		{"group status 2", status, "LAST CHANGE FROM", "LAST FAILOVER FROM"},
		{"group status 2", status, "no - silent, but replicated and durable writes still need it", "no - silent, but"},
		{"group update 2 --failover off", status, "2 a 2026-01-02 03:04:05 UTC 7", "2 a - 7"},
		{"cluster balance --dry-run", plan, "new 1 2 0B unknown - idle 1 2 0B 0 -", "new 1 2 0 - - idle 1 2 0 0 -"},
	} {
		a := newAPI(t, answer(200, tt.body))
		a.try = answer(200, tt.body)
		screen, _, _ := a.onTerminal(strings.Fields(tt.line)...)
		piped, _, _ := a.cli("", strings.Fields(tt.line)...)
		for _, out := range []struct{ got, want string }{{screen, tt.terminal}, {piped, tt.piped}} {
			if !strings.Contains(strings.Join(strings.Fields(out.got), " "), out.want) {
				t.Errorf("%s: %q is missing from\n%s", tt.line, out.want, out.got)
			}
		}
	}
}

func TestSizesHaveUnitsOnATerminal(t *testing.T) {
	const namespace = `{"name":"acme","limits":{"bytes":{"hard":10737418240,"soft":8589934592},"keys":{"hard":3145728},"value_bytes":{"hard":1048576}},
		"usage":{"keys":3145728,"bytes":3145728,"in_bytes_per_second":2048}}`
	file := filepath.Join(t.TempDir(), "tenants.yaml")
	if err := os.WriteFile(file, []byte("namespaces: [{name: acme, limits: {bytes: 20GiB}}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		line, body      string
		terminal, piped []string
	}{
		{
			"ns show acme", namespace,
			[]string{"keys 3145728 of 3145728", "bytes 3MiB of 10GiB (soft 8GiB)", "in_bytes_per_second 2KiB", "value_bytes - of 1MiB"},
			[]string{"keys 3145728 of 3145728", "bytes 3145728 of 10737418240 (soft 8589934592)", "in_bytes_per_second 2048", "value_bytes - of 1048576"},
		},
		{
			"backup show", `{"files":2048,"bytes":3145728,"new_bytes":2048}`,
			[]string{"files 2048", "bytes 3MiB", "new bytes 2KiB"}, []string{"files 2048", "bytes 3145728", "new bytes 2048"},
		},
		{"backup list", `{"backups":[{"name":"b","index":7,"bytes":3145728},{"name":"a"}]}`, []string{"KEY SIZE", "7 - 3MiB a", "0 - -"}, []string{"KEY b", "7 - a"}},
		{
			"ns apply --dry-run -f " + file, `{"namespaces":[` + namespace + `]}`,
			[]string{"limit bytes: 10GiB (soft 8GiB) -> 20GiB", "limit keys: 3145728 -> none"}, []string{"limit bytes: 10737418240 (soft 8589934592) -> 21474836480"},
		},
	} {
		a := newAPI(t, answer(200, tt.body))
		screen, _, _ := a.onTerminal(strings.Fields(tt.line)...)
		piped, _, _ := a.cli("", strings.Fields(tt.line)...)
		for got, wants := range map[*string][]string{&screen: tt.terminal, &piped: tt.piped} {
			for _, want := range wants {
				if !strings.Contains(strings.Join(strings.Fields(*got), " ")+" ", want+" ") {
					t.Errorf("%s: %q is missing from\n%s", tt.line, want, *got)
				}
			}
		}
	}
}

func TestAuditOnATerminal(t *testing.T) {
	const records = `{"token_labels":{"tok_a":"deploy","tok_b":"my app"},"records":[
		{"revision":7,"at":"2027-01-15T07:00:00Z","actor":"tok_a@n1","action":"create-token","changes":[
			{"record":"token","id":"tok_b","field":"id","after":"tok_b"},
			{"record":"token","id":"tok_b","field":"role","after":"role_read_only"},
			{"record":"token","id":"tok_b","field":"label","after":"my app"},
			{"record":"token","id":"tok_b","field":"expires_ms","after":"1800000000000"}]},
		{"revision":8,"actor":"tok_c","action":"schedule-backups","changes":[
			{"record":"cluster","id":"c","field":"backups.every_ms","before":"21600000","after":"172800000"}]},
		{"revision":9,"actor":"n1","action":"record-flushes","changes":[
			{"record":"namespace","id":"6","field":"count","after":"2"},{"record":"namespace","id":"6","field":"token_id","after":"tok_b"}]}]}`
	a := newAPI(t, answer(200, records))
	screen, _, _ := a.onTerminal("audit", "list")
	for _, want := range []string{
		"2027-01-15 07:00:00 UTC  deploy (tok_a)@n1", `token tok_b: role read-only, label "my app", expires 2027-01-15 08:00:00 UTC` + "\n",
		" tok_c ", "cluster c: backups.every 6h -> 2d", "2 x flush of namespace 6 by my app (tok_b)",
	} {
		if !strings.Contains(screen, want) {
			t.Errorf("%q is missing from\n%s", want, screen)
		}
	}
	if piped, _, _ := a.cli("", "audit", "list"); strings.Contains(piped, "deploy") || !strings.Contains(piped, `token tok_b expires_ms: "" to "1800000000000"`) {
		t.Errorf("a pipe got\n%s", piped)
	}
	a = newAPI(t, answer(200, "event: audit\ndata: "+`{"revision":7,"at":"2027-01-15T07:00:00Z","actor":"tok_a","action":"x","token_labels":{"tok_a":"deploy"}}`+"\n\n"))
	if screen, _, _ := a.onTerminal("audit", "follow"); screen != "2027-01-15 07:00:00 UTC 7 x by deploy (tok_a): \n" {
		t.Errorf("follow printed %q", screen)
	}
}

func TestConsoleOnATerminal(t *testing.T) {
	screen, stderr, code := newAPI(t, answerJSON(consoleLink())).onTerminal("console")
	if code != 0 || screen != consoleLink().URL+"\n" || !strings.Contains(stderr, "It works once, until 09:30:00") {
		t.Errorf("exit code %d, screen %q, stderr %q", code, screen, stderr)
	}
}

func TestConnectHints(t *testing.T) {
	const token = `"token":{"namespace":"acme","role":"read-write","secret":"a-secret"}`
	_, keyboard := ptytest.Open(t)
	for _, tt := range []struct{ line, body, want string }{
		{"ns create acme", `{"namespace":{"client_url":"rediss://db:1"},` + token + `}`, "redis-cli -u rediss://default:TOKEN@db:1\n"},
		{"ns create acme", `{` + token + `}`, "@HOST:6379\nTo have the cluster's address shown here and in the console, set client-url"},
		{"token create acme", `{"client_url":"redis://db:1","cluster_mode":true,` + token + `}`, "redis-cli -c -u redis://default:TOKEN@db:1\n"},
		{"token rotate acme tok_a", `{"client_url":"redis://db:1",` + token + `}`, "redis://default:TOKEN@db:1\n"},
		{"token create acme", `{"client_url":"redis://db:1","token":{"namespace":"acme","user":"a$b","secret":"a-secret"}}`, "redis://a%24b:TOKEN@db:1\n"},
		{"token create default", `{"client_url":"redis://db:1","token":{"namespace":"default","role":"viewer","secret":"a-secret"}}`, ""},
	} {
		a := newAPI(t, answer(200, tt.body))
		var stdout, stderr strings.Builder
		code := run(t.Context(), strings.Fields(tt.line), []string{"ATOLL_ADMIN_ADDR=" + a.url, "ATOLL_TOKEN=admin-token"}, keyboard, &stdout, &stderr)
		if hint := stderr.String(); code != 0 || !strings.Contains(hint, tt.want) || (hint == "") != (tt.want == "") || strings.Contains(hint, "a-secret") {
			t.Errorf("%s: exit code %d and the hint %q, want %q", tt.line, code, hint, tt.want)
		}
		if piped, hint, _ := a.cli("", strings.Fields(tt.line)...); piped != stdout.String() || hint != "" {
			t.Errorf("%s: a script gets %q and %q", tt.line, piped, hint)
		}
	}
}

func TestOnlyATerminalGetsTheZoneColumn(t *testing.T) {
	for _, tt := range []struct{ kind, body string }{
		{"meta", `{"voters":[{"id":"m1","zone":"east"}]}`},
		{"node", `{"nodes":[{"id":"n1","group":1,"zone":"east"}]}`},
		{"node", `{"nodes":[{"id":"n1","group":2,"zone":"east"}]}`},
	} {
		a := newAPI(t, answer(200, tt.body))
		screen, _, _ := a.onTerminal(tt.kind, "list")
		piped, _, _ := a.cli("", tt.kind, "list")
		withoutZones, _, _ := newAPI(t, answer(200, strings.ReplaceAll(tt.body, "east", ""))).cli("", tt.kind, "list")
		if !strings.Contains(screen, "east") || piped != withoutZones {
			t.Errorf("%s: a terminal gets\n%sand a pipe\n%s", tt.body, screen, piped)
		}
	}
}
