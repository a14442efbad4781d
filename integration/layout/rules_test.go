package layout

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

const (
	modulePath = "github.com/atolldb/atoll"

	fileLinesMax     = 600 // of a source file
	testLinesMax     = 900 // of a test file
	funcLinesMax     = 70
	longFuncsPercent = 3 // functions longer than funcLinesMax must stay below this percentage
)

// topFolders are the folders that the root of the repository may have, beside dot-folders.
var topFolders = []string{"cmd", "rpc", "raftfsm", "metadata", "datanode", "deploy", "docs", "integration", "internal"}

// bannedNames are package names that say nothing about a job.
var bannedNames = []string{"util", "utils", "common", "helper", "helpers", "types", "misc", "shared"}

// bannedImport forbids imports of a package and its subpackages in one folder tree. The folder "." means the whole repository.
type bannedImport struct {
	folder string
	path   string
	why    string
	tests  bool // also applies to test files
}

var bannedImports = []bannedImport{
	{"datanode", "github.com/hashicorp/raft", "the data plane never links raft", true},
	{"datanode", "github.com/hashicorp/raft-boltdb", "the data plane never links raft", true},
	{"metadata", "github.com/cockroachdb/pebble", "the control plane never links Pebble", true},
	{"metadata", modulePath + "/internal/follow", "it would link the data plane", true},
	{"raftfsm", "math/rand", "the state machine is deterministic", false},
	{"raftfsm", "crypto/rand", "the state machine is deterministic", false},
	{"raftfsm", "net", "the state machine has no network", false},
	{"raftfsm", "os", "the state machine has no environment", false},
	{"raftfsm", "github.com/hashicorp/raft", "the state machine knows no consensus", true},
	{"rpc/group", "math/rand", "the decisions are deterministic", false},
	{"rpc/group", "crypto/rand", "the decisions are deterministic", false},
	{"rpc/group", "net", "the decisions have no network", false},
	{"rpc/group", "os", "the decisions have no environment", false},
	{"datanode", "testing/synctest", "bubbletest.Run keeps the race detector from crashing", true},
	{"metadata", "testing/synctest", "bubbletest.Run keeps the race detector from crashing", true},
	{".", "io/ioutil", "deprecated: use io and os", true},
	{".", "github.com/pkg/errors", "wrap with %w", true},
	{".", "log", "a *slog.Logger is handed in", true},
}

// source is one parsed Go file.
type source struct {
	name      string // path in the repository
	folder    string
	test      bool
	generated bool
	lines     int
	file      *ast.File
	fset      *token.FileSet
}

// tree is the parsed repository that the rules check.
type tree struct {
	root    fs.FS
	folders []string // at the root
	sources []source
	pages   map[string][]byte // Markdown files

	deployment map[string][]byte // the other files below deploy/
}

// runtimeFolders hold what a server or the compose cluster writes when it runs in a checkout.
var runtimeFolders = []string{"atoll-data", "atoll-data-2", "deploy/compose/backups", "deploy/compose/keys", "deploy/compose/join"}

// readTree parses every Go file of a repository, and reads its Markdown and deployment files. Data directories, testdata and
// dot-folders are skipped.
func readTree(root fs.FS) (*tree, error) {
	t := &tree{root: root, pages: map[string][]byte{}, deployment: map[string][]byte{}}
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := path.Base(name)
		if d.IsDir() {
			if name == "." {
				return nil
			}
			if strings.HasPrefix(base, ".") || base == "testdata" || slices.Contains(runtimeFolders, name) {
				return fs.SkipDir
			}
			if !strings.Contains(name, "/") {
				t.folders = append(t.folders, name)
			}
			return nil
		}
		deployment := strings.HasPrefix(name, "deploy/") && path.Ext(base) != ".md" && path.Ext(base) != ".go"
		if path.Ext(base) != ".md" && path.Ext(base) != ".go" && !deployment {
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		if deployment {
			t.deployment[name] = text
			return nil
		}
		if path.Ext(base) == ".md" {
			t.pages[name] = text
			return nil
		}
		s, err := parseSource(name, text)
		if err != nil {
			return err
		}
		t.sources = append(t.sources, s)
		return nil
	})
	return t, err
}

func parseSource(name string, text []byte) (source, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, text, parser.ParseComments)
	if err != nil {
		return source{}, err
	}
	return source{
		name:      name,
		folder:    path.Dir(name),
		test:      strings.HasSuffix(name, "_test.go"),
		generated: ast.IsGenerated(file),
		lines:     bytes.Count(text, []byte("\n")),
		file:      file,
		fset:      fset,
	}, nil
}

// imports yields the import paths of a file.
func (s source) imports() []string {
	var paths []string
	for _, spec := range s.file.Imports {
		p, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			continue // unreachable: the parser accepted the literal
		}
		paths = append(paths, p)
	}
	return paths
}

func checkBannedImports(t *tree) (bad []string) {
	for _, s := range t.sources {
		for _, b := range bannedImports {
			if b.folder != "." && !matches(b.folder+"/...", s.folder) || s.test && !b.tests {
				continue
			}
			for _, p := range s.imports() {
				// The ban on "log" doesn't extend to its subpackages, such as "log/slog".
				if p == b.path || b.path != "log" && strings.HasPrefix(p, b.path+"/") {
					bad = append(bad, fmt.Sprintf("%s: imports %s: %s", s.name, p, b.why))
				}
			}
		}
	}
	return bad
}

func checkFolders(t *tree) (bad []string) {
	for _, f := range t.folders {
		if !slices.Contains(topFolders, f) {
			bad = append(bad, fmt.Sprintf("%s/: not one of the top-level folders", f))
		}
	}
	return bad
}

func checkFileSizes(t *tree) (bad []string) {
	for _, s := range t.sources {
		limit := fileLinesMax
		if s.test {
			limit = testLinesMax
		}
		if !s.generated && s.lines > limit {
			bad = append(bad, fmt.Sprintf("%s: %d lines, above %d", s.name, s.lines, limit))
		}
	}
	return bad
}

// checkFuncSizes reports every long function if their share reaches longFuncsPercent, and none otherwise.
func checkFuncSizes(t *tree) (bad []string) {
	funcs := 0
	for _, s := range t.sources {
		if s.generated || s.test {
			continue
		}
		for _, d := range s.file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			funcs++
			from, to := s.fset.Position(f.Pos()).Line, s.fset.Position(f.End()).Line
			if lines := to - from + 1; lines > funcLinesMax {
				bad = append(bad, fmt.Sprintf("%s:%d: %s has %d lines, above %d", s.name, from, f.Name.Name, lines, funcLinesMax))
			}
		}
	}
	if len(bad)*100 < funcs*longFuncsPercent {
		return nil
	}
	return bad
}

// checkNames rejects init functions and the package names in bannedNames.
func checkNames(t *tree) (bad []string) {
	for _, s := range t.sources {
		if name := s.file.Name.Name; slices.Contains(bannedNames, strings.TrimSuffix(name, "_test")) {
			bad = append(bad, fmt.Sprintf("%s: package %s doesn't name a job", s.name, name))
		}
		if s.generated {
			continue
		}
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == "init" {
				bad = append(bad, fmt.Sprintf("%s: has an init function", s.name))
			}
		}
	}
	return bad
}

// deterministic are the folders whose functions give the same result for the same arguments.
var deterministic = []string{"raftfsm", "rpc/group", "internal/cluster/placement"}

// checkDeterminism rejects goroutines and clock reads in deterministic packages. They could make two replicas of the state machine diverge,
// or a simulation differ from the product.
func checkDeterminism(t *tree) (bad []string) {
	clock := []string{"Now", "Since", "Until", "After", "Tick", "NewTimer", "NewTicker", "AfterFunc", "Sleep"}
	for _, s := range t.sources {
		if !slices.Contains(deterministic, s.folder) || s.test || s.generated {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				bad = append(bad, fmt.Sprintf("%s: deterministic code starts a goroutine", s.fset.Position(n.Pos())))
			case *ast.SelectorExpr:
				if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && slices.Contains(clock, n.Sel.Name) {
					bad = append(bad, fmt.Sprintf("%s: deterministic code reads a clock", s.fset.Position(n.Pos())))
				}
			}
			return true
		})
	}
	return bad
}

// checkComments requires a package comment in every package.
func checkComments(t *tree) (bad []string) {
	has := map[string]bool{}
	for _, s := range t.sources {
		if s.test {
			continue
		}
		has[s.folder] = has[s.folder] || s.generated || s.file.Doc != nil
	}
	for folder, ok := range has {
		if !ok {
			bad = append(bad, folder+": no package comment")
		}
	}
	slices.Sort(bad)
	return bad
}
