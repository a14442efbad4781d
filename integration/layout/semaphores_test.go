package layout

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// semaphoresFile lists the semaphores and bounded tables of the servers that aren't a fairshare.Pool. It has the format of realClockFile.
const semaphoresFile = "integration/layout/testdata/semaphores.txt"

// withoutTenants are the folders of the operator's tools, and those of the pool and the semaphore themselves.
var withoutTenants = []string{
	"cmd/atoll/internal/ctl", "cmd/atoll/internal/transfer", "datanode/importer/...", "datanode/internal/exporter", "internal/follow",
	"cmd/atoll/loadgen", "internal/base/fairshare", "datanode/internal/limit/semaphore", "integration/...",
}

// checkSemaphores requires that semaphoresFile lists exactly the private semaphores. One that tenants share lets the first few keep
// all others out. The rule goes by syntax, and finds these:
//
//   - A channel of empty structs with room for several, or with a send that blocks.
//   - A use of semaphore.NewWeighted, or a field of type semaphore.Lazy.
//   - A field that is compared with a bound whose name ends in "Max", and that is also decremented or deleted from.
func checkSemaphores(t *tree) []string {
	text, _ := fs.ReadFile(t.root, semaphoresFile) // Without the file, none is allowed.
	listed, bad := parseReasonList(semaphoresFile, string(text))
	found := findSemaphores(t)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if !listed[name] {
			bad = append(bad, fmt.Sprintf("%s: %s is a private semaphore: use a fairshare.Pool, or list it with a reason in %s", found[name], name, semaphoresFile))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if _, ok := found[name]; !ok {
			bad = append(bad, fmt.Sprintf("%s: remove %s, which is gone", semaphoresFile, name))
		}
	}
	return bad
}

// findSemaphores returns the position of each semaphore, by "FOLDER NAME".
func findSemaphores(t *tree) map[string]token.Position {
	found, bounded, released := map[string]token.Position{}, map[string]token.Position{}, map[string]bool{}
	for _, s := range t.sources {
		if s.test || s.generated || isSupport(s.folder) || slices.ContainsFunc(withoutTenants, func(p string) bool { return matches(p, s.folder) }) {
			continue
		}
		ast.PreorderStack(s.file, nil, func(n ast.Node, stack []ast.Node) bool {
			if name := semaphoreName(n, stack); name != "" {
				found[s.folder+" "+name] = s.fset.Position(n.Pos())
			}
			if name := boundedField(n); name != "" {
				bounded[s.folder+" "+name] = s.fset.Position(n.Pos())
			}
			released[s.folder+" "+releasedField(n)] = true
			return true
		})
	}
	for name, position := range bounded {
		if released[name] {
			found[name] = position
		}
	}
	return found
}

// semaphoreName returns the name of the semaphore that n creates or acquires, or "".
func semaphoreName(n ast.Node, stack []ast.Node) string {
	switch n := n.(type) {
	case *ast.SendStmt:
		if types.ExprString(n.Value) == "struct{}{}" && !isPolled(n, stack) {
			return channelName(n.Chan)
		}
	case *ast.Ident:
		if field, ok := stack[len(stack)-1].(*ast.Field); ok && types.ExprString(field.Type) == "semaphore.Lazy" {
			return n.Name
		}
	case *ast.CallExpr:
		called := types.ExprString(n.Fun)
		isBuffered := called == "make" && len(n.Args) == 2 && types.ExprString(n.Args[0]) == "chan struct{}" && types.ExprString(n.Args[1]) != "1"
		if isBuffered || called == "semaphore.NewWeighted" {
			return assignedName(n, stack[len(stack)-1])
		}
	}
	return ""
}

// channelName returns f for a channel x.f.method(), because the name of the method would cover all its callers. Otherwise it is lastName.
func channelName(e ast.Expr) string {
	if call, ok := e.(*ast.CallExpr); ok {
		if method, ok := call.Fun.(*ast.SelectorExpr); ok {
			if field, ok := method.X.(*ast.SelectorExpr); ok {
				return field.Sel.Name
			}
		}
	}
	return lastName(e)
}

// isPolled reports whether a send is a case of a select with a default, as the send of a wake-up signal is.
func isPolled(send ast.Stmt, stack []ast.Node) bool {
	clause, ok := stack[len(stack)-1].(*ast.CommClause)
	if !ok || clause.Comm != send {
		return false
	}
	return slices.ContainsFunc(stack[len(stack)-2].(*ast.BlockStmt).List, func(c ast.Stmt) bool { return c.(*ast.CommClause).Comm == nil })
}

func assignedName(value ast.Expr, parent ast.Node) string {
	switch parent := parent.(type) {
	case *ast.KeyValueExpr:
		return lastName(parent.Key)
	case *ast.AssignStmt:
		return lastName(parent.Lhs[slices.Index(parent.Rhs, value)])
	}
	return "unnamed"
}

// lastName returns the name of the variable, field or method in which an expression ends.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.CallExpr:
		return lastName(e.Fun)
	case *ast.IndexExpr:
		return lastName(e.X)
	}
	return "unnamed"
}

// boundedField returns the field that n compares with a bound, or "".
func boundedField(n ast.Node) string {
	comparison, ok := n.(*ast.BinaryExpr)
	if !ok || !slices.Contains([]token.Token{token.GEQ, token.GTR, token.EQL, token.LSS, token.LEQ}, comparison.Op) {
		return ""
	}
	if !strings.HasSuffix(lastName(comparison.Y), "Max") {
		return ""
	}
	return countedField(comparison.X)
}

// releasedField returns the field that n decrements or deletes from, or "".
func releasedField(n ast.Node) string {
	switch n := n.(type) {
	case *ast.IncDecStmt:
		if n.Tok == token.DEC {
			return countedField(n.X)
		}
	case *ast.CallExpr:
		if types.ExprString(n.Fun) == "delete" {
			return countedField(n.Args[0])
		}
		if lastName(n.Fun) == "Add" && len(n.Args) == 1 && types.ExprString(n.Args[0]) == "-1" {
			return countedField(n)
		}
	}
	return ""
}

// countedField returns f for x.f, x.f[key], len(x.f), x.f.Load() and x.f.Add(n), and otherwise "". The receiver of an atomic
// operation may be a variable too.
func countedField(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.IndexExpr:
		return countedField(e.X)
	case *ast.CallExpr:
		if types.ExprString(e.Fun) == "len" {
			return countedField(e.Args[0])
		}
		if method, ok := e.Fun.(*ast.SelectorExpr); ok && (method.Sel.Name == "Load" || method.Sel.Name == "Add") {
			return lastName(method.X)
		}
	}
	return ""
}

func TestSemaphoreRule(t *testing.T) {
	const channel = "l.slots = make(chan struct{}, 4)"
	for _, tt := range []struct{ name, code, list, want string }{
		{"channel", channel, "", "datanode/a slots is a private semaphore"},
		{"field of a literal", "_ = limiter{slots: make(chan struct{}, slotsMax)}", "", "datanode/a slots is"},
		{"lock", "l.turn <- struct{}{}", "", "datanode/a turn is"},
		{"lock with a context", "select { case l.turn <- struct{}{}: case <-ctx.Done(): }", "", "datanode/a turn is"},
		{"channel of a field", "l.turn.Slot() <- struct{}{}", "", "datanode/a turn is"},
		{"lazy semaphore", "type limiter struct { turn semaphore.Lazy }", "", "datanode/a turn is"},
		{"signal", "l.wake = make(chan struct{}, 1); select { case l.wake <- struct{}{}: default: }", "", ""},
		{"library", "slots := semaphore.NewWeighted(4)", "", "datanode/a slots is"},
		{"counter", "if l.open >= openMax { return }; l.open--", "", "datanode/a open is"},
		{"atomic counter", "if l.open.Add(1) > openMax { l.open.Add(-1) }", "", "datanode/a open is"},
		{"map", "if len(l.running) >= exportsMax { return }; delete(l.running, id)", "", "datanode/a running is"},
		{"bound of an input", "if len(r.name) > nameMax { return }", "", ""},
		{"listed", channel, "# A reason.\ndatanode/a slots\n", ""},
		{"listed without a reason", channel, "datanode/a slots\n", "doesn't begin with a reason"},
		{"listed needlessly", "", "# A reason.\ndatanode/a slots\n", "remove datanode/a slots"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tree, err := readTree(fstest.MapFS{
				"datanode/a/a.go": {Data: []byte("package a\nfunc f() {" + tt.code + "}")},
				semaphoresFile:    {Data: []byte(tt.list)},
			})
			if err != nil {
				t.Fatal(err)
			}
			bad := checkSemaphores(tree)
			switch {
			case tt.want == "" && len(bad) != 0:
				t.Errorf("found %q in a file that is fine", bad)
			case tt.want != "" && (len(bad) != 1 || !strings.Contains(bad[0], tt.want)):
				t.Errorf("found %q, want one message with %q", bad, tt.want)
			}
		})
	}
}
