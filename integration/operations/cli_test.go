package operations

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var internalText = regexp.MustCompile(`rpc error|code = |desc = |transport:|\b(body|query|path|header)\.[a-zA-Z]|_ms\b|validation failed|expected (number|length|value)|strconv`)

func TestErrorsShowNoInternals(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		meta := cluster.StartGroup(t, 0).Meta
		data := meta.StartDataNode("--node-id", "data-1")
		data.WaitReady()
		meta.CreateNamespace("acme")
		meta.MustCLI("backup", "schedule", "--to", t.TempDir())
		check := func(cases map[string]string) {
			t.Helper()
			for line, want := range cases {
				if _, stderr, err := meta.CLI(strings.Fields(line)...); err == nil || internalText.MatchString(stderr) || !strings.Contains(stderr, want) {
					t.Errorf("atoll %s: %v, stderr %q, want %q", line, err, stderr, want)
				}
			}
		}
		check(map[string]string{
			"backup schedule --every 1s":                  "1m to 366d",
			"backup schedule --keep-daily -1":             "--keep-daily: expected at least 0",
			"backup schedule --to nowhere":                "--to: ",
			"token rotate acme tok_x --overlap 3000h":     "--overlap: expected at most 90d",
			"token create acme --ttl 1ns":                 "--ttl is not in the future",
			"token create acme --idempotency-key short":   "--idempotency-key is 5 bytes long",
			"group update 1 --failover-after 2h":          "1h",
			"group update 1 --min-insync 3":               "--min-insync must be",
			"node invite --role king":                     "--role: expected one of data, meta, server",
			"node invite --uses 101":                      "--uses: expected at most 100",
			"audit list --last 10001":                     "expected 0 to 10000",
			"audit list --last -1":                        "expected 0 to 10000",
			"ns list --state asleep":                      "--state: expected one of active",
			"ns list --label env":                         "--label: a label filter must have the form key=value",
			"ns update acme --notify-events Q":            "--notify-events: ",
			"ns restore acme --at 1m --into acme --yes":   "--into",
			"cluster update --default-durability paper":   `--default-durability "paper" is unknown`,
			"ns clone acme " + strings.Repeat("long", 99): "expected at most 255 characters",
		})
		data.Kill()
		check(map[string]string{"lost show data-1": "", "ns unflush acme --list": "", "ns clone acme copy": "", "backup show": ""})

		data.Restart()
		meta.Kill()
		if _, err := data.Do(t.Context(), meta.AdminToken(), "NAMESPACE", "ADD", "b", "the secret of tenant b"); err == nil || internalText.MatchString(err.Error()) {
			t.Errorf("NAMESPACE ADD without a metadata node: %v", err)
		}
		if log := data.Log(); strings.Contains(log, "rpc error") {
			t.Errorf("the log has gRPC's wording:\n%s", cluster.Tail(log))
		}
	})
}

// operatorCommand prepares an atoll command against the node, without starting it.
func operatorCommand(p *cluster.Process, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(p.T.Context(), programtest.Path(p.T), args...)
	cmd.Env = cluster.Environ("ATOLL_ADMIN_ADDR="+p.HTTPAddr, "ATOLL_DATA_DIR="+p.TokenDir, "ATOLL_RESP_ADDR="+p.RESPAddr)
	return cmd
}

func TestApplyInAPipeline(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s, dir := cluster.StartServer(t), t.TempDir()
		const fromFile, fromEnv = "existing-secret-in-a-file", "existing-secret-in-a-variable"
		write := func(name, text string) {
			cluster.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
		apply := func(args ...string) (stdout, stderr string, code int) {
			var out, errs strings.Builder
			cmd := s.Command(append([]string{"ns", "apply", "-f", filepath.Join(dir, "tenants.yaml")}, args...)...)
			cmd.Env, cmd.Stdout, cmd.Stderr = append(cmd.Env, "SHOP_SECRET="+fromEnv), &out, &errs
			code = cluster.ExitCode(cmd.Run())
			if strings.Contains(out.String()+errs.String()+s.Log(), "existing-secret") {
				t.Errorf("%v: a secret was printed or logged: %s %s", args, &out, &errs)
			}
			return out.String(), errs.String(), code
		}
		write("web.secret", "\ufeff"+fromFile+"\r\n")
		write("tenants.yaml", "namespaces:\n- name: acme\n  tokens: [{label: web, secret-file: web.secret}, {label: jobs, ttl: 90d}, {label: reports}]\n"+
			"- name: shop\n  tokens: [{label: web, secret_env: SHOP_SECRET}]\n")
		if _, stderr, code := apply("--dry-run", "--exit-code"); code != 6 {
			t.Errorf("a dry run with a difference: exit code %d, %s", code, stderr)
		}
		stdout, stderr, code := apply("--yes", "-o", "json")
		var steps []struct {
			Applied bool
			Tokens  []adminapi.CreatedToken
		}
		if err := json.Unmarshal([]byte(stdout), &steps); err != nil || code != 0 || len(steps) != 2 || !steps[0].Applied || len(steps[0].Tokens) != 3 {
			t.Fatalf("%v, exit code %d, %s %s", err, code, stdout, stderr)
		}
		jobs := steps[0].Tokens[1]
		if jobs.Label != "jobs" || jobs.ExpiresAt == nil || int(jobs.ExpiresAt.Sub(jobs.CreatedAt).Hours()/24+0.5) != 90 {
			t.Errorf("the token with a ttl is %+v", jobs.Token)
		}
		for secret, name := range map[string]string{fromFile: "acme", fromEnv: "shop", jobs.Secret: "acme"} {
			if _, err := s.Do(t.Context(), secret, "AUTH", name, secret); err != nil {
				t.Errorf("a token of %s: %v", name, err)
			}
		}
		if stdout, stderr, code := apply("--dry-run", "--exit-code"); code != 0 || stdout != "nothing to do\n" {
			t.Errorf("a dry run without a difference: exit code %d, %s %s", code, stdout, stderr)
		}

		s.MustCLI("token", "revoke", "shop", steps[1].Tokens[0].ID)
		write("other.secret", "existing-secret-that-changed")
		write("short.secret", "existing-secret")
		for _, tt := range [][2]string{
			{"{name: shop, tokens: [{label: web, secret-env: SHOP_SECRET}]}", `token "web": its secret was revoked`},
			{"{name: acme, tokens: [{label: web, secret-file: other.secret}]}", `token "web" exists with another secret`},
			{"{name: acme, tokens: [{label: jobs, secret-file: web.secret}]}", `token "jobs" exists with another secret`},
			{"{name: acme, tokens: [{label: web, secret-env: SHOP_SECRET}]}", `token "web" exists with another secret`},
			{"{name: new, tokens: [{label: web, secret-file: short.secret}]}", "nothing was changed"},
			{"{name: new, tokens: [{label: web, secret-file: web.secret}]}", "nothing was changed"},
			{"{name: new, tokens: [{label: a, secret-file: other.secret}, {label: b, secret-file: other.secret}]}", "the same secret"},
			{"{name: new, tokens: [{label: web, secret-file: missing}]}", "missing"},
			{"{name: new, tokens: [{label: web, secret-env: UNSET}]}", "UNSET is not set"},
			{"{name: new, tokens: [{label: web, secret-env: existing-secret-by-mistake}]}", "name of an environment variable"},
			{"{name: new, tokens: [{label: web, secret: existing-secret-inline}]}", "secret-file or secret-env"},
		} {
			write("tenants.yaml", "namespaces: ["+tt[0]+"]")
			if _, stderr, code := apply("--yes"); code != 1 || !strings.Contains(stderr, tt[1]) {
				t.Errorf("%s: exit code %d, stderr %q, want %q", tt[0], code, stderr, tt[1])
			}
		}
		write("tenants.yaml", "namespaces: [{name: new, tokens: [{label: old, secret-file: short.secret, allow-short: true}, {label: made}]}]")
		if stdout, stderr, _ := apply("--yes"); !regexp.MustCompile(`\ntoken of new: \S+ read-write atoll_\S+\n    label: "made"\n`).MatchString(stdout) {
			t.Errorf("the new token's label is missing: %s %s", stdout, stderr)
		}
	})
}

// An expired token still owns its secret. Applying a file with that secret changes nothing, and a new ttl doesn't
// revive it.
func TestApplyWithAnExpiredSecret(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		secret := s.CreateNamespace("acme")
		tokens, err := s.Admin().Tokens(t.Context(), "acme")
		cluster.Must(t, err)
		s.MustCLI("token", "update", "acme", tokens[0].ID, "--label", "web", "--expires", "2s")
		time.Sleep(2 * time.Second)
		for token, want := range map[string]string{"label: web": "nothing to do", "label: web, ttl: 90d": "one that has expired"} {
			var out strings.Builder
			cmd := s.Command("ns", "apply", "--yes", "-f", "-")
			cmd.Stdout, cmd.Stderr = &out, &out
			cmd.Env = append(cmd.Env, "SECRET="+secret)
			cmd.Stdin = strings.NewReader("namespaces: [{name: acme, tokens: [{secret-env: SECRET, " + token + "}]}]")
			if err := cmd.Run(); !strings.Contains(out.String(), want) {
				t.Errorf("%s: printed %q (%v), want %q", token, &out, err, want)
			}
		}
	})
}

// A session survives SIGPIPE, which a broken connection raises, and SIGHUP under nohup. A closed stdout ends the
// session and revokes its token.
func TestCLIInANamespaceSurvivesSignals(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	s := cluster.StartServer(t)
	s.CreateNamespace("acme")
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `trap "" HUP; exec "$0" cli --namespace acme`, programtest.Path(t))
	cmd.Env = operatorCommand(s).Env
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	cluster.Must(t, cmd.Start())
	replies := bufio.NewReader(out)
	ping := func(when string) {
		for range 100 { // A signal takes effect asynchronously.
			_, _ = io.WriteString(in, "PING\n") // A write error shows as a missing reply.
			if line, err := replies.ReadString('\n'); line != "PONG\n" {
				t.Fatalf("%s: %q, %v", when, line, err)
			}
		}
	}
	ping("at first")
	for _, signal := range []syscall.Signal{syscall.SIGPIPE, syscall.SIGHUP} {
		cluster.Must(t, cmd.Process.Signal(signal))
		ping("after " + signal.String())
	}
	out.Close()
	s.RetryUntil("the session ends", func(context.Context) error {
		if _, err := io.WriteString(in, "PING\n"); err == nil {
			return errors.New("it still reads commands")
		}
		return nil
	})
	_ = cmd.Wait() // It fails because it couldn't print a reply.
	if list, err := s.Admin().Tokens(t.Context(), "acme"); err != nil || len(list) != 1 {
		t.Errorf("tokens %+v, %v", list, err)
	}
}

func TestCLIInANamespace(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	s := cluster.StartServer(t)
	if _, err := s.Do(t.Context(), s.CreateNamespace("acme"), "SET", "k", "of acme"); err != nil {
		t.Fatal(err)
	}
	for _, tt := range [][2]string{
		{"--namespace acme GET k", "of acme"}, {"--namespace acme DEL k", "NOPERM"}, {"--namespace acme --write APPEND k !", "8"},
		{"--namespace nobody GET k", "not found"}, {"--namespace= SET k v", "--namespace is empty"}, {"--write SET k v", "needs --namespace"},
	} {
		if out, _ := operatorCommand(s, strings.Fields("cli "+tt[0])...).CombinedOutput(); !strings.Contains(string(out), tt[1]) {
			t.Fatalf("cli %s printed %q, want %q", tt[0], out, tt[1])
		}
	}
	tokensLeft := func(want int) func(context.Context) error {
		return func(ctx context.Context) error {
			if list, err := s.Admin().Tokens(ctx, "acme"); err != nil || len(list) != want {
				return fmt.Errorf("tokens %+v, %w", list, err)
			}
			return nil
		}
	}
	if err := tokensLeft(1)(t.Context()); err != nil {
		t.Error(err)
	}
	audit := s.MustCLI("audit", "list", "--namespace", "acme", "--actor", "admin", "--last", "4")
	for _, want := range []string{"create-token", "revoke-token", "atoll cli", "role_read_only", "role_read_write"} {
		if !strings.Contains(audit, want) {
			t.Errorf("%q is missing from the audit:\n%s", want, audit)
		}
	}

	signals := []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}
	if !signal.Ignored(syscall.SIGHUP) { // Under nohup the command would inherit the ignored signal.
		signals = append([]syscall.Signal{syscall.SIGHUP}, signals...)
	}
	for _, signal := range signals {
		cmd := operatorCommand(s, "cli", "--namespace", "acme")
		in, _ := cmd.StdinPipe()
		out, _ := cmd.StdoutPipe()
		cluster.Must(t, cmd.Start())
		_, _ = io.WriteString(in, "PING\n") // A write error shows as a missing reply.
		if line, err := bufio.NewReader(out).ReadString('\n'); line != "PONG\n" || cmd.Process.Signal(signal) != nil {
			t.Fatalf("%q, %v", line, err)
		}
		if signal != syscall.SIGKILL {
			s.RetryUntil("the token is revoked after "+signal.String(), tokensLeft(1))
		}
		in.Close()
		_ = cmd.Wait() // It fails because of the signal.
	}
	// The token of a killed process expires, is never exported, and is removed by a later session.
	if out := s.MustCLI("ns", "list", "-o", "yaml"); strings.Contains(out, "atoll cli") {
		t.Errorf("the temporary token is declared:\n%s", out)
	}
	left := regexp.MustCompile(`(tok_\w+) +read-only +atoll cli .*\n`).FindStringSubmatch(s.MustCLI("token", "list", "acme"))
	if left == nil || strings.Contains(left[0], "never") {
		t.Fatalf("the killed session left %q", left)
	}
	s.RetryUntil("the token is about to expire", func(context.Context) error {
		_, _, err := s.CLI("token", "update", "acme", left[1], "--expires", "2s")
		return err
	})
	s.RetryUntil("a later session removes the expired token", func(ctx context.Context) error {
		return errors.Join(operatorCommand(s, "cli", "--namespace", "acme", "PING").Run(), tokensLeft(1)(ctx))
	})
}

func TestAuditNamesActorsByLabel(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		made, err := s.Admin().CreateToken(t.Context(), "__namespace", adminapi.CreateToken{Role: "operator", Label: "deploy"})
		cluster.Must(t, err)
		s.MustCLI("ns", "create", "acme", "--token", made.Token.Secret)
		for _, state := range []string{"valid", "revoked"} {
			out := s.MustCLI("audit", "list", "--actor", "deploy", "-o", "json")
			if strings.Count(out, `"action"`) != 1 || !strings.Contains(out, fmt.Sprintf(`%q: "deploy"`, made.Token.ID)) {
				t.Errorf("with a %s token: %s", state, out)
			}
			if state == "valid" {
				s.MustCLI("token", "revoke", "__namespace", made.Token.ID)
			}
		}
		s.MustCLI("audit", "verify")
	})
}
