package pages

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// step is one action on a page: either a command from a console block with its expected output, or a mark, which is a directive in an HTML
// comment.
type step struct {
	line    int
	command string
	output  string
	mark    string // the MARK of <!-- run: MARK -->, which is invisible on the rendered page
}

var markLine = regexp.MustCompile(`^<!-- run: (.*) -->$`)

// pageSteps returns a page's console commands and marks, in order. Other code blocks are ignored, except that the block after the mark
// "file NAME" is that file's content.
func pageSteps(text string) []step {
	var steps []step
	last := func() *step { return &steps[len(steps)-1] }
	block, number := "", 0 // the language of the block that the line is in
	file := false          // the block is a file's text
	indent := ""           // indentation of a block inside a list item
	for line := range strings.Lines(text) {
		number++
		trimmed := strings.TrimSpace(line)
		if language, fence := strings.CutPrefix(trimmed, "```"); fence {
			begins := block == ""
			file = begins && len(steps) > 0 && strings.HasPrefix(last().mark, "file ") && last().output == ""
			block = ""
			if begins {
				block = cmp.Or(language, "text")
				indent, _, _ = strings.Cut(line, "`")
			}
			continue
		}
		line = strings.TrimPrefix(line, indent)
		command, begins := strings.CutPrefix(line, "$ ")
		switch m := markLine.FindStringSubmatch(trimmed); {
		case block == "":
			if m != nil {
				steps = append(steps, step{line: number, mark: m[1]})
			}
		case file:
			last().output += line
		case block != "console":
		case begins:
			steps = append(steps, step{line: number, command: strings.TrimSpace(command)})
		case len(steps) == 0 || last().mark != "":
		case strings.HasSuffix(last().command, `\`):
			last().command = strings.TrimSuffix(last().command, `\`) + strings.TrimSpace(strings.TrimPrefix(line, "> "))
		default:
			last().output += line
		}
	}
	return steps
}

// masked replaces what differs from run to run.
func masked(s string) string {
	for _, m := range []struct{ pattern, with string }{
		{`atoll_[0-9A-Za-z]{40}`, "SECRET"},
		{`tok_[0-9a-z]{26}`, "TOKEN"},
		{`code=[0-9A-Z]{26}`, "code=CODE"},
		{`node-[0-9a-z]{10}`, "NODE"},
		{`atollj_[0-9A-Za-z_-]+`, "INVITATION"},
		{`\b(?:[0-9a-f]{16}){1,4}\b`, "ID"},
		{`\d{8}T\d{6}\.\d{3}Z-\d+`, "SAVE"},
		{`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?Z?`, "TIME"},
		{`\b\d{8}T\d{6}Z`, "TIME"},
		{`127\.0\.0\.1:\d+`, "ADDR"},
		{`\b(leader|follower)\b`, "VOTER"}, // on a slow machine another metadata node may be the leader
		{`\b\d+(\.\d+)?`, "N"},
		{`[ \t]+`, " "},
		{` *\n`, "\n"},
	} {
		s = regexp.MustCompile(m.pattern).ReplaceAllString(s, m.with)
	}
	return strings.TrimSpace(s)
}

// sameOutput compares what was printed with what a page shows, where a line "..." stands for any number of lines.
func sameOutput(got, shown string) bool {
	pattern := regexp.QuoteMeta("\n" + masked(shown) + "\n")
	pattern = strings.ReplaceAll(pattern, "\n"+regexp.QuoteMeta("...")+"\n", `\n(?:.*\n)*?`)
	return regexp.MustCompile("^" + pattern + "$").MatchString("\n" + masked(got) + "\n")
}

// made matches values that are generated in each run, such as ids and secrets, and that a later command may use.
var made = regexp.MustCompile(`atoll_[0-9A-Za-z]{40}|atollj_[0-9A-Za-z_-]+|tok_[0-9a-z]{26}|node-[0-9a-z]{10}|\d{8}T\d{6}\.\d{3}Z-\d+|\b(?:[0-9a-f]{16}){1,4}\b`)

// TestPages runs the commands of the README, the manual and the reference, each page in a fresh directory, and compares their output with
// the page. It only substitutes free ports and a prebuilt binary.
func TestPages(t *testing.T) {
	pages := []string{"README.md"}
	for _, pattern := range []string{"docs/*.md", "docs/reference/*.md"} {
		found, err := fs.Glob(os.DirFS("../.."), pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("%s: pages %q, %v", pattern, found, err)
		}
		pages = append(pages, found...)
	}
	for _, page := range pages {
		if len(pageSteps(cluster.ReadText("../../"+page))) == 0 {
			continue
		}
		t.Run(strings.TrimSuffix(strings.TrimPrefix(page, "docs/"), ".md"), func(t *testing.T) {
			if page != "README.md" {
				sizetest.LongOnly(t)
			}
			t.Parallel()
			newReader(t).follow(page)
		})
	}
}

// TestTourAfterReadme follows the README and then the tour in one directory, as a new user does.
func TestTourAfterReadme(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	r := newReader(t)
	r.follow("README.md")
	cleanUp := regexp.MustCompile("To clean up.*`(rm .*)`").FindStringSubmatch(cluster.ReadText("../../README.md"))
	if cleanUp == nil {
		t.Fatal("the README doesn't say how to clean up")
	}
	r.do(step{command: cleanUp[1]})
	r.follow("docs/start.md")
}

// TestReadme checks that the README has the commands that a new user needs first.
func TestReadme(t *testing.T) {
	text, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"go run ./cmd/atoll server", "go run ./cmd/atoll ns create acme --secret a-token-to-try-atoll", ".ci/test"} {
		if !strings.Contains(string(text), want+"\n") {
			t.Errorf("the README lacks the command %q", want)
		}
	}
}

// TestPagesCanFail checks that pageSteps parses a page, and that sameOutput rejects wrong output.
func TestPagesCanFail(t *testing.T) {
	page := "# A page\n\n<!-- run: file a.yaml -->\n  ```yaml\n  x: 1\n  ```\n```console\n$ one \\\n>   --two\nprinted 12\n...\n$ three\n```\n\n```sh\n$ not run\n```\n<!-- run: stop x -->\n"
	want := []step{
		{line: 3, mark: "file a.yaml", output: "x: 1\n"}, {line: 8, command: "one --two", output: "printed 12\n...\n"}, {line: 12, command: "three"},
		{line: 18, mark: "stop x"},
	}
	if got := pageSteps(page); !slices.Equal(got, want) {
		t.Errorf("steps %+v, want %+v", got, want)
	}
	for _, tt := range []struct {
		got, shown string
		want       bool
	}{
		{"a 1\nb\n", "a 22\nb\n", true},
		{"a 1\nb\n", "a 1\n", false},
		{"a 1\nb\nc\nd\n", "a 1\n...\nd\n", true},
		{"a 1\nd\n", "a 1\n...\nd\n", true},
		{"a 1\nb\nc\n", "a 1\n...\n", true},
		{"a 1\nb\nc\n", "...\nc\n", true},
		{"a 1\nb\nc\n", "a 1\n...\nd\n", false},
		{"error: no\n", "OK\n", false},
		{"one follower\ntwo leader\n", "one leader\ntwo follower\n", true},
	} {
		if got := sameOutput(tt.got, tt.shown); got != tt.want {
			t.Errorf("%q beside %q: %v, want %v", tt.got, tt.shown, got, tt.want)
		}
	}
}

// reader simulates a user who follows a page in one shell, and runs each server in a separate terminal.
type reader struct {
	t       *testing.T
	binary  string
	page    string
	root    string // holds one working directory for the start and for each "anew" mark
	begun   int
	ports   map[string]string // maps the page's ports to the free ports used instead
	names   []string          // pairs: a generated value as the page shows it, then the value in this run
	servers []*serverRun
}

func newReader(t *testing.T) *reader {
	t.Helper()
	for _, tool := range []string{"redis-cli", "curl", "jq", "bash"} {
		cluster.NeedProgram(t, tool)
	}
	r := &reader{t: t, binary: programtest.Path(t), root: t.TempDir(), ports: map[string]string{}}
	r.anew()
	return r
}

// follow executes the steps of a page, and then stops its servers.
func (r *reader) follow(page string) {
	r.t.Helper()
	r.page = page
	steps := pageSteps(cluster.ReadText("../../" + page))
	if len(steps) == 0 {
		r.t.Fatalf("%s has no commands", page)
	}
	for _, program := range []string{"openssl", "redis-server"} {
		if slices.ContainsFunc(steps, func(s step) bool { return strings.Contains(s.command+s.mark, program+" ") }) {
			cluster.NeedProgram(r.t, program)
		}
	}
	for _, s := range steps {
		r.do(s)
	}
	r.stopAll()
}

// serverRun is a server process that a page has started.
type serverRun struct {
	line string
	log  string // path of the log file
	cmd  *exec.Cmd
}

var (
	// pagePort matches the default ports for RESP, cluster traffic, the admin API and metrics, and the nearby ports of further nodes.
	pagePort = regexp.MustCompile(`\b[6789]3[789]\d\b`)
	// "atoll meta" is a server, "atoll meta list" is not.
	startsServer = regexp.MustCompile(`^(?:[A-Z_]+=\S+ )*(?:\./)?atoll (server|data|meta)(?: -.*)?$`)
	// onlyReads matches read-only commands, which may be repeated until a change has reached all nodes.
	onlyReads = regexp.MustCompile(`(?i)\b(list|show|status|health|config|info|get|hgetall|dbsize|lastsave|exists|ttl)\b|^curl -s -H "\$AUTH" \S+ \| jq`)
)

// Each attempt of a command starts a shell and a program, so the pauses between attempts grow.
const (
	retryPauseMin = 100 * time.Millisecond
	retryPauseMax = 500 * time.Millisecond
)

// do executes one step. It retries a read-only or failed command until its output matches the page: a failed command has changed nothing,
// and other nodes learn of a change with a delay.
func (r *reader) do(s step) {
	r.t.Helper()
	if s.mark != "" {
		r.obey(s)
		return
	}
	s.command = strings.ReplaceAll(s.command, "go run ./cmd/atoll ", "atoll ")
	if strings.HasPrefix(s.command, "go ") { // the program is already built
		return
	}
	command := pagePort.ReplaceAllStringFunc(strings.NewReplacer(r.names...).Replace(s.command), r.port)
	if line, inBackground := strings.CutSuffix(command, " &"); inBackground {
		r.start(line)
		return
	}
	if m := startsServer.FindStringSubmatch(command); m != nil && s.output == "" {
		r.serve(command, m[1])
		return
	}
	// A page that shows nothing of the output says that the command succeeds.
	showsOutput := s.output != "" && strings.TrimSpace(s.output) != "..."
	deadline := time.Now().Add(cluster.ReadyWait)
	for pause := retryPauseMin; ; pause = min(2*pause, retryPauseMax) {
		out, err := r.shell(command)
		switch {
		case !showsOutput && err == nil, showsOutput && sameOutput(out, s.output):
			r.learn(s.output, out)
			return
		case err == nil && !onlyReads.MatchString(command) || time.Now().After(deadline):
			r.t.Fatalf("%s:%d: $ %s\nprinted (%v)\n%s\nthe page says\n%s", r.page, s.line, s.command, err, out, s.output)
		}
		time.Sleep(pause)
	}
}

// learn maps the generated values in the page's output to the actual ones, for substitution in later commands.
func (r *reader) learn(shown, got string) {
	page, here := made.FindAllString(shown, -1), made.FindAllString(got, -1)
	if len(page) != len(here) {
		return
	}
	for i := range page {
		if !slices.Contains(r.names, page[i]) {
			r.names = append(r.names, page[i], here[i])
		}
	}
}

// obey executes a mark.
//
// "anew" stops all servers and continues in an empty directory. "stop WORD" sends Ctrl-C to the most recently started server whose command
// contains WORD; without WORD, any server matches. "kill WORD" sends SIGKILL instead. "file NAME" writes the following block to a file, with
// free ports. "do COMMAND" runs a command that the page doesn't show, to set up or break what the page describes.
func (r *reader) obey(s step) {
	r.t.Helper()
	verb, word, _ := strings.Cut(s.mark, " ")
	switch verb {
	case "do":
		r.do(step{line: s.line, command: word})
		return
	case "anew":
		r.stopAll()
		r.anew()
		return
	case "file":
		if err := os.WriteFile(filepath.Join(r.dir(), word), []byte(pagePort.ReplaceAllStringFunc(s.output, r.port)), 0o600); err != nil {
			r.t.Fatal(err)
		}
		return
	}
	for i, server := range slices.Backward(r.servers) {
		if strings.Contains(server.line, word) && (verb == "stop" || verb == "kill") {
			r.servers = slices.Delete(r.servers, i, i+1)
			r.end(server, verb == "kill")
			return
		}
	}
	r.t.Fatalf("%s:%d: %q is no mark, or there is no such server", r.page, s.line, s.mark)
}

func (r *reader) anew() {
	r.t.Helper()
	r.begun++
	r.names = nil
	if err := os.Mkdir(r.dir(), 0o755); err != nil {
		r.t.Fatal(err)
	}
	if err := os.Symlink(r.binary, filepath.Join(r.dir(), "atoll")); err != nil {
		r.t.Fatal(err)
	}
}

func (r *reader) dir() string { return filepath.Join(r.root, fmt.Sprint(r.begun)) }

// port returns the free port that replaces a port on the page.
func (r *reader) port(of string) string {
	if r.ports[of] == "" {
		_, port, err := net.SplitHostPort(porttest.Addr(r.t))
		if err != nil {
			r.t.Fatal(err)
		}
		r.ports[of] = port
	}
	return r.ports[of]
}

// command returns a bash command that runs a line as in an interactive shell. Variables and the working directory carry over from earlier
// lines, and redis-cli formats its output for a terminal unless it is piped.
func (r *reader) command(ctx context.Context, line string) *exec.Cmd {
	state := r.dir() + ".state"
	cmd := exec.CommandContext(ctx, "bash", "-c", `
		[ ! -e `+state+` ] || . `+state+`
		redis-cli() { if [ $BASH_SUBSHELL = 0 ]; then FAKETTY=1 command redis-cli -p `+r.port("6379")+` "$@"; else command redis-cli -p `+r.port("6379")+` "$@"; fi; }
		trap '{ export -p; printf "cd %q\n" "$PWD"; } > `+state+`' EXIT
		set -a
		`+line)
	cmd.Dir = r.dir()
	cmd.Env = cluster.Environ("HOME="+r.dir(), "PATH="+r.dir()+":"+os.Getenv("PATH"), "ATOLL_RESP_ADDR=127.0.0.1:"+r.port("6379"),
		"ATOLL_HTTP_ADDR=127.0.0.1:"+r.port("8379"), "ATOLL_CLUSTER_ADDR=127.0.0.1:"+r.port("7379"), "ATOLL_ADMIN_ADDR=127.0.0.1:"+r.port("8379"))
	return cmd
}

// shell runs a line and returns its combined stdout and stderr.
func (r *reader) shell(line string) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), cluster.ClientWait)
	defer cancel()
	out, err := r.command(ctx, line).CombinedOutput()
	return string(out), err
}

// start starts a command that runs until it is stopped.
func (r *reader) start(line string) *serverRun {
	r.t.Helper()
	s := &serverRun{line: line, log: fmt.Sprintf("%s.%d.log", r.dir(), time.Now().UnixNano())}
	log, err := os.Create(s.log)
	if err != nil {
		r.t.Fatal(err)
	}
	defer log.Close()
	s.cmd = r.command(context.Background(), "exec env "+line)
	s.cmd.Stdout, s.cmd.Stderr = log, log
	if err := s.cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.servers = append(r.servers, s)
	r.t.Cleanup(func() {
		_ = s.cmd.Process.Kill() // in case the test fails before stopAll
		programtest.CheckRaces(r.t, cluster.ReadText(s.log))
	})
	return s
}

// serve starts a server, and waits until it is ready.
func (r *reader) serve(line, kind string) {
	r.t.Helper()
	s := r.start(line)
	health := []string{"atoll", "health", kind}
	for _, m := range regexp.MustCompile(`--(resp|http)-addr[= ]\S+`).FindAllString(line, -1) {
		if kind == "server" || strings.HasPrefix(m, "--resp") == (kind == "data") {
			health = append(health, m)
		}
	}
	deadline := time.Now().Add(cluster.ReadyWait)
	for pause := retryPauseMin; ; pause = min(2*pause, retryPauseMax) {
		out, err := r.shell(strings.Join(health, " "))
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			r.t.Fatalf("%s: $ %s\nisn't ready: %s\n%s", r.page, line, out, r.logOf(s))
		}
		time.Sleep(pause)
	}
}

func (r *reader) logOf(s *serverRun) string {
	text, err := os.ReadFile(s.log)
	if err != nil {
		r.t.Error(err)
	}
	return cluster.Tail(string(text))
}

// end interrupts a server, as Ctrl-C does, or kills it.
func (r *reader) end(s *serverRun, kill bool) {
	r.t.Helper()
	if kill {
		_ = s.cmd.Process.Kill() // it may have ended by itself
		_ = s.cmd.Wait()
		return
	}
	if err := s.cmd.Process.Signal(os.Interrupt); err != nil {
		r.t.Error(err)
	}
	if err := s.cmd.Wait(); err != nil {
		r.t.Errorf("%s: %s ended with %v\n%s", r.page, s.line, err, r.logOf(s))
	}
}

// stopAll interrupts the servers, the last one first.
func (r *reader) stopAll() {
	r.t.Helper()
	for _, s := range slices.Backward(r.servers) {
		r.end(s, false)
	}
	r.servers = nil
}
