package layout

import (
	"fmt"
	"go/ast"
	"go/types"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

const (
	// backgroundWorkFile lists all work that a data node starts outside a command. It has the format of realClockFile.
	backgroundWorkFile = "integration/layout/testdata/background_work.txt"
	// conservationJobsFile has the table of the jobs that TestConservation measures.
	conservationJobsFile = "integration/speed/conservation_jobs_linux_test.go"
)

var (
	// outsideNodes are the folders below datanode whose code runs in the operator's commands.
	outsideNodes = []string{"datanode/importer/...", "datanode/internal/exporter"}
	// citedJob matches the name of a job in a reason.
	citedJob = regexp.MustCompile(`"([^"]+)"`)
	// grpcService matches the functions that register a gRPC service, whose calls get goroutines of their own.
	grpcService = regexp.MustCompile(`^Register\w+Server$`)
)

// checkBackgroundWork requires that backgroundWorkFile lists exactly the places where a data node starts work, so that nobody adds
// work for a tenant without a meter or a reason. The jobs that its reasons cite must be measured.
func checkBackgroundWork(t *tree) []string {
	text, _ := fs.ReadFile(t.root, backgroundWorkFile) // Without the file, none is allowed.
	listed, bad := parseReasonList(backgroundWorkFile, string(text))
	found := findBackgroundWork(t)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if !listed[name] {
			bad = append(bad, fmt.Sprintf("%s starts work outside a command: charge it to a work.Meter and measure it in %s, or give a reason, "+
				"and list it in %s", name, conservationJobsFile, backgroundWorkFile))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if !found[name] {
			bad = append(bad, fmt.Sprintf("%s: remove %s, which is gone", backgroundWorkFile, name))
		}
	}
	jobs, _ := fs.ReadFile(t.root, conservationJobsFile)
	for _, cited := range citedJob.FindAllString(string(text), -1) {
		if !strings.Contains(string(jobs), "{"+cited+",") {
			bad = append(bad, fmt.Sprintf("%s: the job %s is not in %s", backgroundWorkFile, cited, conservationJobsFile))
		}
	}
	return bad
}

// findBackgroundWork returns the places as "FOLDER FUNCTION" or, if the work is a single call, as "FOLDER FUNCTION>CALLEE". A further
// place with the same name has a number, as in "FOLDER FUNCTION#2".
func findBackgroundWork(t *tree) map[string]bool {
	found := map[string]bool{}
	for _, s := range t.sources {
		inNode := matches("datanode/...", s.folder) && !slices.ContainsFunc(outsideNodes, func(p string) bool { return matches(p, s.folder) })
		if !inNode || s.test || s.generated || isSupport(s.folder) {
			continue
		}
		for _, decl := range s.file.Decls {
			function, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			for n := range ast.Preorder(function) {
				started := startedBy(n)
				if started == nil {
					continue
				}
				base := strings.TrimSuffix(s.folder+" "+function.Name.Name+">"+calleeName(started), ">")
				name := base
				for i := 2; found[name]; i++ {
					name = base + "#" + strconv.Itoa(i)
				}
				found[name] = true
			}
		}
	}
	return found
}

// startedBy returns the function that n starts on another goroutine, or nil. It goes by syntax, and knows go statements, WaitGroup.Go,
// time.AfterFunc, job.Runner.Start, the tasks of Node.Run, and gRPC services.
func startedBy(n ast.Node) ast.Expr {
	if statement, ok := n.(*ast.GoStmt); ok {
		return statement.Call.Fun
	}
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return nil
	}
	called, name := types.ExprString(call.Fun), lastName(call.Fun)
	switch {
	case name == "Go" && len(call.Args) == 1:
		return call.Args[0]
	case len(call.Args) != 2:
		return nil
	case called == "time.AfterFunc", called == "start":
		return call.Args[1]
	case name == "Start" && isFuncLiteral(call.Args[1]):
		return call.Args[0]
	case grpcService.MatchString(name):
		return call.Fun
	}
	return nil
}

func isFuncLiteral(e ast.Expr) bool {
	_, ok := e.(*ast.FuncLit)
	return ok
}

// calleeName returns the name of a started function, or of the only call in it. It returns "" for a longer literal.
func calleeName(started ast.Expr) string {
	switch e := started.(type) {
	case *ast.FuncLit:
		if len(e.Body.List) != 1 {
			return ""
		}
		if statement, ok := e.Body.List[0].(*ast.ExprStmt); ok {
			if call, ok := statement.X.(*ast.CallExpr); ok {
				return calleeName(call.Fun)
			}
		}
		return ""
	case *ast.CallExpr: // An adapter.
		if len(e.Args) == 1 {
			return calleeName(e.Args[0])
		}
	case *ast.SelectorExpr:
		if e.Sel.Name == "Run" { // The name says nothing by itself.
			return lastName(e.X) + ".Run"
		}
	}
	return lastName(started)
}

func TestBackgroundWorkRule(t *testing.T) {
	for _, c := range []struct{ code, list, want string }{
		{"go s.sweep()", "", "datanode/a f>sweep starts work"},
		{"go s.sweep()", "datanode/a f>sweep", ""},
		{"go s.sweep(); go s.sweep()", "datanode/a f>sweep", "datanode/a f>sweep#2 starts work"},
		{"s.workers.Go(func() { s.sweep(ctx) })", "", "datanode/a f>sweep starts work"},
		{"time.AfterFunc(d, func() { a(); b() })", "", "datanode/a f starts work"},
		{`start("evict", unfailing(n.evictor.Run))`, "", "datanode/a f>evictor.Run starts work"},
		{"s.jobs.Start(s.save, func(error) {})", "", "datanode/a f>save starts work"},
		{"atollpb.RegisterKeysServer(s, k)", "", "datanode/a f>RegisterKeysServer starts work"},
		{"", "datanode/a f>sweep", "which is gone"},
		{"", `# It is measured as "expiry".`, ""},
		{"", `# It is measured as "sweep".`, `the job "sweep" is not in`},
	} {
		tree, err := readTree(fstest.MapFS{
			"datanode/a/a.go":    {Data: []byte("package a\nfunc f() {" + c.code + "}")},
			backgroundWorkFile:   {Data: []byte("# A reason.\n" + c.list)},
			conservationJobsFile: {Data: []byte(`package speed; var jobs = []job{{"expiry", nil}}`)},
		})
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Join(checkBackgroundWork(tree), "\n")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%q with the list %q: got %q, want %q", c.code, c.list, got, c.want)
		}
	}
}
