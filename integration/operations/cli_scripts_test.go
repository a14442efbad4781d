package operations

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// mediumScripts are the transcripts that the medium tier runs. Each line starts the program, so the others are left to the long tier.
var mediumScripts = []string{"await", "config", "issuers", "man", "ns", "token"}

// clusterScripts are the transcripts that start further nodes, and so need timeouts that outlast a busy machine's stalls.
var clusterScripts = []string{"api", "cluster", "group", "meta", "shards", "tls"}

// signInScripts are the transcripts whose server has an identity provider.
var signInScripts = []string{"api", "login"}

// TestScripts runs the transcripts of the operator's commands. There is one for each command family, and each has its
// own server. The manual pages use their lines as examples.
//
// The transcripts may use these commands in addition to those of testscript:
//
//   - api METHOD PATH [BODY] [HEADER=VALUE...] calls the admin API and prints the response, or a stream's first event.
//   - until COMMAND... repeats a command until it succeeds.
//   - await REGEXP COMMAND... repeats a command until its output matches, and interrupts it if it is still running.
//   - capture NAME REGEXP sets a variable to the first group that matches in stdout.
//   - glob NAME PATTERN sets a variable to the first file that matches.
//   - browse FILE EMAIL logs in at the identity provider's address in a file, once that exists, and prints the last page.
//
// The servers of signInScripts have an identity provider, which is Dex if ATOLL_DEX is set.
func TestScripts(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, file := range scriptFiles(t) {
		name := strings.TrimSuffix(filepath.Base(file), ".txtar")
		t.Run(name, func(t *testing.T) {
			cluster.LongOnlyExcept(t, mediumScripts...)
			t.Parallel()
			scaled := slices.Contains(clusterScripts, name)
			if scaled {
				cluster.TolerateStalls(t)
			}
			s := cluster.NewProcess(t, "server", "--node-id", "first")
			var provider *oidctest.Provider
			if slices.Contains(signInScripts, name) {
				provider = s.UseProvider()
			}
			var variables []string
			if name == "issuers" {
				provider, variables = useIssuers(t, s)
			}
			s.Start()
			s.WaitReady()
			testscript.Run(t, testscript.Params{
				Files: []string{file}, RequireUniqueNames: true,
				Setup: func(e *testscript.Env) error {
					setScript(t, s, e)
					e.Vars = append(e.Vars, variables...)
					if scaled {
						e.Setenv("ATOLL_TIMEOUT_SCALE", strconv.Itoa(cluster.TimeoutScale))
					}
					return nil
				},
				Cmds: map[string]func(*testscript.TestScript, bool, []string){
					"api": apiCommand, "until": untilCommand, "await": awaitCommand, "capture": captureCommand, "glob": globCommand,
					"browse": func(ts *testscript.TestScript, _ bool, args []string) { browse(ts, provider, args[0], args[1]) },
				},
			})
		})
	}
}

func scriptFiles(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("testdata/script/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcripts: %v", err)
	}
	return files
}

// setScript points the script's environment at the server, and reserves addresses for further nodes.
func setScript(t *testing.T, s *cluster.Process, e *testscript.Env) {
	e.Vars = slices.DeleteFunc(e.Vars, func(v string) bool { return strings.HasPrefix(v, "ATOLL_") })
	e.Setenv("PATH", filepath.Dir(programtest.Path(t))+string(os.PathListSeparator)+e.Getenv("PATH"))
	e.Setenv("GORACE", cluster.NoExitSleep)
	e.Setenv("ATOLL_ADMIN_ADDR", s.HTTPAddr)
	e.Setenv("ATOLL_DATA_DIR", s.Dir)
	e.Setenv("HTTP", s.HTTPAddr)
	e.Setenv("RESP", s.RESPAddr)
	e.Setenv("CLUSTER", s.ClusterAddr)
	for i, addr := range porttest.Addrs(t, 6) {
		e.Setenv(fmt.Sprintf("ADDR%d", i+1), addr)
	}
}

func apiCommand(ts *testscript.TestScript, neg bool, args []string) {
	err := call(ts, args)
	switch _, refused := errors.AsType[statusError](err); {
	case neg && err == nil:
		ts.Fatalf("it was answered well")
	case !neg || !refused:
		ts.Check(err)
	}
}

// statusError is an HTTP status outside 2xx.
type statusError int

func (e statusError) Error() string { return fmt.Sprintf("HTTP status %d", int(e)) }

// call sends a request and prints the response. Of an event stream it prints only the first event.
func call(ts *testscript.TestScript, args []string) error {
	if len(args) < 2 {
		ts.Fatalf("usage: api METHOD PATH [BODY] [HEADER=VALUE...]")
	}
	token, err := os.ReadFile(filepath.Join(ts.Getenv("ATOLL_DATA_DIR"), "admin-token"))
	ts.Check(err)
	ctx, cancel := context.WithTimeout(context.Background(), cluster.ReadyWait)
	defer cancel()
	headers := args[2:]
	var body io.Reader
	if len(headers) > 0 && strings.HasPrefix(headers[0], "{") {
		body, headers = strings.NewReader(headers[0]), headers[1:]
	}
	r, err := http.NewRequestWithContext(ctx, args[0], "http://"+ts.Getenv("ATOLL_ADMIN_ADDR")+args[1], body)
	ts.Check(err)
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	if body != nil {
		r.Header.Set("Content-Type", "application/json")
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, "=")
		r.Header.Set(name, value)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for lines := bufio.NewReader(resp.Body); ; {
		line, err := lines.ReadString('\n')
		_, _ = ts.Stdout().Write([]byte(line)) // Writing to memory can't fail.
		if err == io.EOF || line == "\n" && resp.Header.Get("Content-Type") == "text/event-stream" {
			break
		}
		if err != nil {
			return err
		}
	}
	if resp.StatusCode/100 != 2 {
		return statusError(resp.StatusCode)
	}
	return nil
}

func untilCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: until COMMAND...")
	}
	end, run := time.Now().Add(cluster.ReadyWait), ts.Exec
	if args[0] == "api" {
		run = func(_ string, args ...string) error { return call(ts, args) }
	}
	for err := run(args[0], args[1:]...); err != nil; err = run(args[0], args[1:]...) {
		if time.Now().After(end) {
			ts.Fatalf("%v did not succeed in %v: %v", args, cluster.ReadyWait, err)
		}
		time.Sleep(10 * cluster.PollEvery)
	}
}

// watched is a buffer that closes a channel when its content matches a pattern.
type watched struct {
	mu      sync.Mutex
	b       bytes.Buffer
	want    *regexp.Regexp
	matched chan struct{}
}

func (w *watched) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.want.Match(w.b.Bytes())
	n, err := w.b.Write(p)
	if !before && w.want.Match(w.b.Bytes()) {
		close(w.matched)
	}
	return n, err
}

func awaitCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: await REGEXP COMMAND...")
	}
	want, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	ctx, cancel := context.WithTimeout(context.Background(), cluster.ReadyWait)
	defer cancel()
	for {
		out := &watched{want: want, matched: make(chan struct{})}
		err := watch(ctx, ts, out, args[1:])
		select {
		case <-out.matched:
			ts.Check(err)
			return
		case <-ctx.Done():
			ts.Fatalf("%v: %v\n%s", args, err, out.b.String())
		case <-time.After(10 * cluster.PollEvery):
		}
	}
}

// watch runs a command to its end, or until its output matches.
func watch(ctx context.Context, ts *testscript.TestScript, out *watched, args []string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(filepath.SplitList(ts.Getenv("PATH"))[0], args[0]), args[1:]...)
	cmd.Stdout, cmd.Stderr = out, out
	for _, name := range []string{"ATOLL_ADMIN_ADDR", "ATOLL_DATA_DIR"} {
		cmd.Env = append(cmd.Env, name+"="+ts.Getenv(name))
	}
	// Without these variables a command would connect to the default ports, where an unrelated server may listen.
	for _, kind := range []string{"RESP", "HTTP"} {
		name := "ATOLL_" + kind + "_ADDR"
		cmd.Env = append(cmd.Env, name+"="+cmp.Or(ts.Getenv(name), ts.Getenv(kind)))
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // The context kills the process, which ends this goroutine.
	select {
	case err := <-ended:
		return err
	case <-out.matched:
	}
	if err := cmd.Process.Signal(syscall.SIGINT); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return <-ended
}

func captureCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: capture NAME REGEXP")
	}
	want, err := regexp.Compile("(?m)" + args[1])
	ts.Check(err)
	m := want.FindStringSubmatch(ts.ReadFile("stdout"))
	if len(m) < 2 {
		ts.Fatalf("%s matches nothing in\n%s", want, ts.ReadFile("stdout"))
	}
	ts.Setenv(args[0], m[1])
}

func globCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: glob NAME PATTERN")
	}
	files, err := filepath.Glob(ts.MkAbs(args[1]))
	ts.Check(err)
	if len(files) == 0 {
		ts.Fatalf("no file is %s", args[1])
	}
	ts.Setenv(args[0], files[0])
}

// browse does what a person does in a browser: it opens the first address in a file, logs in, and continues to atoll login. It
// prints the address to which the provider has sent it, and the last page.
func browse(ts *testscript.TestScript, provider *oidctest.Provider, file, email string) {
	var address string
	for end := time.Now().Add(cluster.ReadyWait); address == ""; time.Sleep(cluster.PollEvery) {
		if m := regexp.MustCompile(`(http://[^\s"]+/auth\?[^\s"]+)[\s"]`).FindStringSubmatch(cluster.ReadText(ts.MkAbs(file))); m != nil {
			address = strings.ReplaceAll(m[1], `\u0026`, "&")
		} else if time.Now().After(end) {
			ts.Fatalf("%s has no address of the provider", file)
		}
	}
	ts.Check(os.Remove(ts.MkAbs(file)))
	redirect := provider.LogIn(address, email)
	if redirect == nil { // The device flow ends at the provider.
		return
	}
	back := redirect.String()
	fmt.Fprintln(ts.Stdout(), back)
	get := func(address string) string {
		resp, err := http.Get(address)
		ts.Check(err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		ts.Check(err)
		return string(body)
	}
	page := get(back)
	if m := regexp.MustCompile(`id="continue" href="([^"]+)"`).FindStringSubmatch(page); m != nil {
		page = get(strings.ReplaceAll(m[1], "&amp;", "&"))
	}
	fmt.Fprint(ts.Stdout(), page)
}

var scriptLine = regexp.MustCompile(`^(?:exec |until |await .*? )(atoll( .*?)?)( &\w*&?)?$`)

// scriptLines returns the atoll command lines that the transcripts expect to succeed. Variables are not expanded.
func scriptLines(t *testing.T) []string {
	t.Helper()
	var lines []string
	for _, file := range scriptFiles(t) {
		text, err := os.ReadFile(file)
		cluster.Must(t, err)
		script, _, _ := strings.Cut(string(text), "\n-- ")
		input := ""
		for l := range strings.Lines(script) {
			l = strings.TrimSpace(l)
			if m := scriptLine.FindStringSubmatch(l); m != nil {
				lines = append(lines, m[1]+input)
			}
			input = ""
			if name, ok := strings.CutPrefix(l, "stdin "); ok {
				input = " < " + name
			}
		}
	}
	return lines
}

// verb is a command of the program.
type verb struct {
	path     string // For example "atoll ns create".
	examples []string
}

// commandLine matches a command under one of the headings that follow "Usage:" in a help text.
var commandLine = regexp.MustCompile(`^  [a-z]`)

// verbs lists the commands below path by walking the program's --help-all output.
func verbs(t *testing.T, path string) []verb {
	t.Helper()
	var out strings.Builder
	cmd := cluster.NewCommand(t, append(strings.Fields(path)[1:], "--help-all")...)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s --help-all: %v\n%s", path, err, &out)
	}
	v, section, usage := verb{path: path}, "", false
	var below []verb
	for line := range strings.Lines(out.String()) {
		line = strings.TrimRight(line, "\n")
		switch {
		case line != "" && line[0] != ' ':
			section, usage = line, usage || line == "Usage:"
		case section == "Examples:" && line != "":
			v.examples = append(v.examples, strings.TrimSpace(line))
		case usage && section != "Usage:" && section != "Aliases:" && commandLine.MatchString(line):
			if name := strings.Fields(line)[0]; name != "help" {
				below = append(below, verbs(t, path+" "+name)...)
			}
		}
	}
	if len(below) > 0 && len(v.examples) == 0 { // It only groups other commands.
		return below
	}
	return append(below, v)
}

// pattern turns a transcript's line into a regexp, in which a word with a variable matches any word.
func pattern(line string) *regexp.Regexp {
	words := strings.Fields(line)
	for i, w := range words {
		if words[i] = regexp.QuoteMeta(w); strings.Contains(w, "$") {
			words[i] = `\S+`
		}
	}
	return regexp.MustCompile("^" + strings.Join(words, " ") + "$")
}

// TestEveryVerbIsInATranscript checks that the transcripts run every command successfully, and every example of its
// help text, except for values that differ from run to run.
func TestEveryVerbIsInATranscript(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	lines := scriptLines(t)
	simulation.Run(t, func(t *testing.T) { // This saves starting a process for each command.
		var patterns []*regexp.Regexp
		for _, l := range lines {
			patterns = append(patterns, pattern(l))
		}
		all := verbs(t, "atoll")
		for _, v := range all {
			ran := slices.ContainsFunc(lines, func(l string) bool { return l == v.path || strings.HasPrefix(l, v.path+" ") })
			if !ran {
				t.Errorf("%s is run by no transcript", v.path)
			}
			foreign := strings.HasPrefix(v.path, "atoll debug pebble ") || strings.HasPrefix(v.path, "atoll completion ")
			if len(v.examples) == 0 && !foreign {
				t.Errorf("%s --help shows no example", v.path)
			}
			for _, e := range v.examples {
				if !slices.ContainsFunc(patterns, func(p *regexp.Regexp) bool { return p.MatchString(e) }) {
					t.Errorf("%s: no transcript runs the example\n%s", v.path, e)
				}
			}
		}
		if len(all) < 50 {
			t.Errorf("only %d commands were found", len(all))
		}
	})
}

// TestEveryOperationIsInATranscript checks that api.txtar calls every operation in the server's OpenAPI description.
func TestEveryOperationIsInATranscript(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/script/api.txtar")
	cluster.Must(t, err)
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		description, err := cluster.HTTPGet(t.Context(), "http://"+s.HTTPAddr+"/openapi.json")
		cluster.Must(t, err)
		var doc struct {
			Paths map[string]map[string]any `json:"paths"`
		}
		cluster.Must(t, json.Unmarshal([]byte(description), &doc))
		for path, methods := range doc.Paths {
			for method := range methods {
				segments := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, `[^/? ]+`)
				line := regexp.MustCompile(`(?m)^(until )?api ` + strings.ToUpper(method) + ` ` + segments + `([? ].*)?$`)
				if !line.Match(text) {
					t.Errorf("%s %s is sent by no transcript", strings.ToUpper(method), path)
				}
			}
		}
		if len(doc.Paths) < 20 {
			t.Errorf("only %d paths were found", len(doc.Paths))
		}
	})
}
