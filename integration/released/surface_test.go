package released

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// releasedSurface is the file that lists a release's interfaces, one item per line: commands, flags, routes, metrics, messages between
// nodes, and so on.
const releasedSurface = "surface.txt"

// mustNotAppear is the prefix of lines for required request fields. A new required field on an existing route would break clients of the
// released program.
const mustNotAppear = "required "

// TestReleasedSurface checks that no interface of a release has been removed or changed in the current program.
func TestReleasedSurface(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	got := surfaceOf(t, programtest.Path(t), "../..", protoregistry.GlobalFiles)
	forEachRelease(t, func(t *testing.T, r release) {
		checkSurface(t, strings.Split(strings.TrimSpace(cluster.ReadText(r.file(releasedSurface))), "\n"), got)
	})
}

func checkSurface(t *testing.T, want, got []string) {
	for _, bad := range surfaceLoss(want, got) {
		t.Error(bad)
	}
	kinds := map[string]int{}
	for _, line := range want {
		kind, _, _ := strings.Cut(line, " ")
		kinds[kind]++
	}
	for _, kind := range []string{"command", "flag", "key", "route", "request", "response", "resp", "info", "metric", "audit", "problem", "error", "message", "service"} {
		if kinds[kind] == 0 {
			t.Errorf("the list has no lines of %s", kind)
		}
	}
}

// surfaceLoss returns the differences that would break users of the released program.
func surfaceLoss(want, got []string) (loss []string) {
	for _, line := range want {
		extended := strings.Replace(line, " arity ", " arity -", 1) // A command with new optional arguments accepts every former call.
		if !slices.Contains(got, line) && !slices.Contains(got, extended) && !strings.HasPrefix(line, mustNotAppear) {
			loss = append(loss, "gone: "+line)
		}
	}
	for _, line := range got {
		if !strings.HasPrefix(line, mustNotAppear) || slices.Contains(want, line) {
			continue
		}
		route, _, _ := strings.Cut(strings.TrimPrefix(line, mustNotAppear), " .")
		if slices.Contains(want, "route "+route) {
			loss = append(loss, "callers of the released program don't send it: "+line)
		}
	}
	return loss
}

func TestOnlyOptionalArgumentsMayBeAdded(t *testing.T) {
	for _, c := range []struct{ was, is, losses int }{{2, -2, 0}, {2, 3, 1}, {2, -3, 1}, {-2, 2, 1}} {
		if got := surfaceLoss([]string{fmt.Sprint("resp x arity ", c.was)}, []string{fmt.Sprint("resp x arity ", c.is)}); len(got) != c.losses {
			t.Errorf("from the arity %d to %d: %q", c.was, c.is, got)
		}
	}
}

func TestSurfaceLoss(t *testing.T) {
	want := []string{"flag atoll x --a size", "route GET /x", "required GET /x .id"}
	for _, tt := range []struct {
		got  []string
		loss int
	}{
		{want, 0},
		{append([]string{"flag atoll x --b size", "route GET /y", "required GET /y .id"}, want...), 0},
		{want[:2], 0}, // a field is no longer required
		{want[1:], 1},
		{append([]string{"flag atoll x --a number"}, want[1:]...), 1},
		{append([]string{"required GET /x .name"}, want...), 1},
	} {
		if loss := surfaceLoss(want, tt.got); len(loss) != tt.loss {
			t.Errorf("%q: %q", tt.got, loss)
		}
	}
}

// writeSurface records the release's surface file. The recorder writes the release's protobuf descriptors to FRAMES_DIR.
func writeSurface(t *testing.T, r release) {
	program, source := releasedRecorder(t, r)
	dir := t.TempDir()
	t.Setenv("FRAMES_DIR", dir)
	cluster.Must(t, exec.Command(program, "version").Run())
	var set descriptorpb.FileDescriptorSet
	cluster.Must(t, proto.Unmarshal([]byte(cluster.ReadText(filepath.Join(dir, "forms"))), &set))
	files, err := protodesc.NewFiles(&set)
	cluster.Must(t, err)
	t.Setenv("FRAMES_DIR", "")
	lines := surfaceOf(t, program, source, files)
	cluster.Must(t, os.WriteFile(r.file(releasedSurface), []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	t.Logf("surface: %d lines", len(lines))
}

// surfaceOf lists a program's interfaces, from the running binary, its source and its protobuf descriptors.
func surfaceOf(t *testing.T, program, source string, files *protoregistry.Files) []string {
	t.Helper()
	s := &surface{t: t, program: program, helpFlag: "--help"}
	if exec.Command(program, "--help-all").Run() == nil {
		s.helpFlag = "--help-all"
	}
	s.commands("atoll")
	s.keys()
	s.messages(files)
	s.words(source)
	p := cluster.NewProcess(t, "server", "--node-id", "first", "--metrics-addr", porttest.Addr(t))
	p.Program = program
	p.Restart()
	s.api(p)
	s.resp(p)
	d := cluster.NewProcess(t, "data", "--node-id", "second", "--join", p.ClusterAddr, "--metrics-addr", porttest.Addr(t))
	d.Program, d.HTTPAddr, d.TokenDir = program, p.HTTPAddr, p.Dir
	d.Restart()
	s.metrics(p, d)
	slices.Sort(s.lines)
	return slices.Compact(s.lines)
}

type surface struct {
	t        *testing.T
	program  string
	helpFlag string // The flag that lists all flags. Releases up to 0.2.0 have no --help-all.
	lines    []string
}

func (s *surface) add(format string, args ...any) {
	s.lines = append(s.lines, fmt.Sprintf(format, args...))
}

func (s *surface) run(environ []string, args ...string) string {
	s.t.Helper()
	cmd := exec.Command(s.program, args...)
	cmd.Env = environ
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("atoll %s: %v", strings.Join(args, " "), err)
	}
	return string(out)
}

var (
	notAList       = regexp.MustCompile(`(?m)^(Examples|Aliases):\n(.+\n)*`)
	aliasLine      = regexp.MustCompile(`(?m)^Aliases:\n  (.+)$`)
	subcommandLine = regexp.MustCompile(`(?m)^  ([a-z][\w-]*) +\S`)
	flagLine       = regexp.MustCompile(`(?m)^  (?:(-\w), |    )--([\w-]+)(?: (\S+(?: \S+)*))?(?:  +.*)?$`)
)

// commands adds a CLI command, its flags with their types, and recursively its subcommands, all parsed from the help. It adds
// a command under each of its aliases too.
func (s *surface) commands(path string) {
	s.t.Helper()
	help := s.run(cluster.Environ(), append(strings.Fields(path)[1:], s.helpFlag)...)
	s.add("command %s", path)
	if m := aliasLine.FindStringSubmatch(help); m != nil {
		words := strings.Fields(path)
		parent, name := strings.Join(words[:len(words)-1], " "), words[len(words)-1]
		if aliases := strings.Split(m[1], ", "); !slices.Contains(aliases, name) {
			for _, alias := range aliases {
				s.commands(parent + " " + alias)
			}
		}
	}
	_, lists, _ := strings.Cut(help, "\nUsage:\n")
	_, lists, _ = strings.Cut(lists, "\n\n")
	lists = notAList.ReplaceAllString(lists, "")
	for _, m := range flagLine.FindAllStringSubmatch(lists, -1) {
		s.add("flag %s --%s %s", path, m[2], m[3])
		if m[1] != "" {
			s.add("flag %s %s", path, m[1])
		}
	}
	for _, m := range subcommandLine.FindAllStringSubmatch(lists, -1) {
		s.commands(path + " " + m[1])
	}
}

// keys adds the configuration keys with their defaults and environment variables. It checks each variable by setting it to the key's
// default.
func (s *surface) keys() {
	s.t.Helper()
	type setting struct{ Key, Value, From string }
	show := func(env []string, flags ...string) (list []setting) {
		cluster.Must(s.t, json.Unmarshal([]byte(s.run(env, append([]string{"config"}, flags...)...)), &list))
		return list
	}
	env := cluster.Environ()
	for _, k := range show(cluster.Environ(), "--output", "json") {
		s.add("key %s default %q", k.Key, k.Value)
		if k.Key != "config" {
			env = append(env, "ATOLL_"+strings.ToUpper(strings.ReplaceAll(k.Key, "-", "_"))+"="+k.Value)
		}
	}
	for _, k := range show(env) {
		if k.Key != "config" {
			s.add("key %s from %s", k.Key, k.From)
		}
	}
}

// messages adds the protobuf services, messages and enums used between nodes.
func (s *surface) messages(files *protoregistry.Files) {
	files.RangeFilesByPackage("atoll.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				m := methods.Get(j)
				s.add("service %s(%s %v) %s %v", m.FullName(), m.Input().Name(), m.IsStreamingClient(), m.Output().Name(), m.IsStreamingServer())
			}
		}
		for i := range file.Messages().Len() {
			s.message(file.Messages().Get(i))
		}
		for i := range file.Enums().Len() {
			s.enum(file.Enums().Get(i))
		}
		return true
	})
}

func (s *surface) message(m protoreflect.MessageDescriptor) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		kind := f.Kind().String()
		if f.Message() != nil {
			kind = string(f.Message().FullName())
		}
		if f.Enum() != nil {
			kind = string(f.Enum().FullName())
		}
		s.add("message %s = %d %s %s", f.FullName(), f.Number(), f.Cardinality(), kind)
	}
	for i := range m.Messages().Len() {
		s.message(m.Messages().Get(i))
	}
	for i := range m.Enums().Len() {
		s.enum(m.Enums().Get(i))
	}
}

func (s *surface) enum(e protoreflect.EnumDescriptor) {
	for i := range e.Values().Len() {
		s.add("message %s = %d", e.Values().Get(i).FullName(), e.Values().Get(i).Number())
	}
}

// words adds the machine-readable audit actions, problem codes and RESP error codes, which only the source lists.
func (s *surface) words(source string) {
	s.t.Helper()
	lists := []struct {
		kind, file   string
		list, within *regexp.Regexp
	}{
		{"audit", "raftfsm", regexp.MustCompile(`(?s)func commandTable\(.*?\n}`), regexp.MustCompile(`new\((\w+)\)`)},
		{"problem", "rpc/adminapi", regexp.MustCompile(`(?m)^\s+Code\w+\s+= "\w+"`), regexp.MustCompile(`"(\w+)"`)},
		{"problem", "raftfsm", regexp.MustCompile(`(?m)^\s+Code\w+\s+.*= "\w+"`), regexp.MustCompile(`"(\w+)"`)},
		{"error", "datanode", regexp.MustCompile(`(?s)errorCodes = \[\.\.\.\]string\{.*?\}`), regexp.MustCompile(`"(\w+)"`)},
	}
	for _, l := range lists {
		cluster.Must(s.t, filepath.WalkDir(filepath.Join(source, l.file), func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			for _, list := range l.list.FindAllString(cluster.ReadText(path), -1) {
				for _, m := range l.within.FindAllStringSubmatch(list, -1) {
					s.add("%s %s", l.kind, m[1])
				}
			}
			return nil
		}))
	}
}

// api adds the admin API's routes, and the fields of their requests and answers.
func (s *surface) api(p *cluster.Process) {
	s.t.Helper()
	var doc struct {
		Paths      map[string]map[string]operation
		Components struct{ Schemas map[string]schema }
	}
	cluster.Must(s.t, json.Unmarshal([]byte(s.get("http://"+p.HTTPAddr+"/openapi.json")), &doc))
	for path, methods := range doc.Paths {
		for method, o := range methods {
			route := strings.ToUpper(method) + " " + path
			w := schemaWalk{s, doc.Components.Schemas}
			s.add("route %s", route)
			for _, parameter := range o.Parameters {
				w.add("request "+route+" "+parameter.In, parameter.Name, parameter.Schema, nil)
				if parameter.Required {
					s.add(mustNotAppear+"%s .%s", route, parameter.Name)
				}
			}
			for kind, body := range o.RequestBody.Content {
				w.add("request "+route, kind, body.Schema, nil)
				w.required(route, "", body.Schema)
			}
			for status, answer := range o.Responses {
				if !strings.HasPrefix(status, "2") {
					s.add("response %s status %s", route, status)
					continue
				}
				for kind, body := range answer.Content {
					w.add("response "+route+" "+status, kind, body.Schema, nil)
				}
			}
		}
	}
}

type operation struct {
	Parameters []struct {
		Name, In string
		Required bool
		Schema   schema
	}
	RequestBody content
	Responses   map[string]content
}

type content struct {
	Content map[string]struct{ Schema schema }
}

type schema struct {
	Ref                  string `json:"$ref"`
	Type                 any
	Enum                 []any
	Properties           map[string]schema
	Items                *schema
	OneOf, AnyOf         []schema
	AdditionalProperties any
	Required             []string
}

type schemaWalk struct {
	*surface
	schemas map[string]schema
}

func (w schemaWalk) resolve(v schema) schema {
	if name, ok := strings.CutPrefix(v.Ref, "#/components/schemas/"); ok {
		return w.schemas[name]
	}
	return v
}

// add adds a line for each field of a schema, recursively. inside lists the enclosing schemas, to stop at cycles.
func (w schemaWalk) add(where, at string, v schema, inside []string) {
	if slices.Contains(inside, v.Ref) {
		return
	}
	if v.Ref != "" {
		inside = append(slices.Clip(inside), v.Ref)
	}
	v = w.resolve(v)
	w.surface.add("%s %s %v", where, at, v.Type)
	for _, word := range v.Enum {
		w.surface.add("%s %s may be %v", where, at, word)
	}
	for name, field := range v.Properties {
		w.add(where, at+"."+name, field, inside)
	}
	if v.Items != nil {
		w.add(where, at+"[]", *v.Items, inside)
	}
	for _, one := range slices.Concat(v.OneOf, v.AnyOf) {
		w.add(where, at, one, inside)
	}
}

// required adds the fields that a request must have.
func (w schemaWalk) required(route, at string, v schema) {
	v = w.resolve(v)
	for _, name := range v.Required {
		w.surface.add(mustNotAppear+"%s %s.%s", route, at, name)
		w.required(route, at+"."+name, v.Properties[name])
	}
}

func (s *surface) get(url string) string {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, url, nil)
	cluster.Must(s.t, err)
	resp, err := http.DefaultClient.Do(req)
	cluster.Must(s.t, err)
	body, err := io.ReadAll(resp.Body)
	cluster.Must(s.t, errors.Join(err, resp.Body.Close()))
	if resp.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: %s", url, resp.Status)
	}
	return string(body)
}

var (
	infoField  = regexp.MustCompile(`(?m)^([a-z_]+):`)
	passing    = regexp.MustCompile(`^(cmdstat|errorstat|latency_percentiles)_`) // depend on the commands called
	metricLine = regexp.MustCompile(`(?m)^(atoll_\w+)(?:\{(.*)\})? `)
	metricType = regexp.MustCompile(`(?m)^# TYPE (atoll_\w+ \w+)$`)
	labelName  = regexp.MustCompile(`(\w+)="(?:[^"\\]|\\.)*"`)
)

// resp adds the Redis commands with their subcommands, the fields of INFO, and the settings of CONFIG GET.
func (s *surface) resp(p *cluster.Process) {
	s.t.Helper()
	commands, err := p.Redis(p.AdminToken()).Do(s.t.Context(), "COMMAND").Slice()
	cluster.Must(s.t, err)
	var add func(list []any)
	add = func(list []any) {
		for _, c := range list {
			c := c.([]any)
			s.add("resp %v arity %v", c[0], c[1])
			if len(c) > 9 {
				add(c[9].([]any))
			}
		}
	}
	add(commands)
	info, err := p.Do(s.t.Context(), p.AdminToken(), "INFO", "everything")
	cluster.Must(s.t, err)
	for _, m := range infoField.FindAllStringSubmatch(info.(string), -1) {
		if !passing.MatchString(m[1]) {
			s.add("info %s", m[1])
		}
	}
	settings, err := p.Redis(p.AdminToken(), func(o *redis.Options) { o.Protocol = 2 }).Do(s.t.Context(), "CONFIG", "GET", "*").Slice()
	cluster.Must(s.t, err)
	for pair := range slices.Chunk(settings, 2) {
		s.add("setting %v", pair[0])
	}
}

// metrics adds the names, types and labels of the metrics of a server and a replica. It first causes some activity, so that all metrics
// appear.
func (s *surface) metrics(p, d *cluster.Process) {
	s.t.Helper()
	token := p.CreateNamespace("acme")
	p.MustCLI("ns", "update", "acme", "--limit", "keys=10:5", "--limit", "bytes=1GiB", "--wait", "10s")
	for _, node := range []*cluster.Process{p, d} {
		node.RetryUntil("serving", func(ctx context.Context) error { return node.Redis(token).Set(ctx, "k", "v", 0).Err() })
		_, err := node.Do(s.t.Context(), token, "INCR", "k")
		if err == nil {
			s.t.Error("a text was counted up")
		}
	}
	cluster.Save(s.t, p)
	cluster.WaitFor(s.t, func() bool { // a replica forwards writes before it starts to follow the log
		return strings.Contains(s.get("http://"+cluster.FlagValue(p.Args, "--metrics-addr")+"/metrics"), "atoll_replication_sink_lag_entries{")
	})
	for _, node := range []*cluster.Process{p, d} {
		text := s.get("http://" + cluster.FlagValue(node.Args, "--metrics-addr") + "/metrics")
		for _, m := range metricType.FindAllStringSubmatch(text, -1) {
			s.add("metric %s", m[1])
		}
		for _, m := range metricLine.FindAllStringSubmatch(text, -1) {
			for _, label := range labelName.FindAllStringSubmatch(m[2], -1) {
				s.add("metric %s label %s", m[1], label[1])
			}
		}
	}
}
