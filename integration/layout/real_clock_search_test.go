package layout

import (
	"go/ast"
	"go/token"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
)

// This file finds the tests that use the real clock. It follows names through test files and support packages, without checking
// types, which would take longer than all other rules together. A method counts as called if the test reaches both its type and a
// selector of its name. The timers of the product are not followed: a test can only depend on them by waiting.

// simulatedMachine is a support package whose timers only run in simulations.
const simulatedMachine = "internal/host/machine/machinetest"

var (
	// realClockNames wait for time, measure it, or involve a socket or another process.
	realClockNames = anyOf(`
		time\.(Sleep|After|AfterFunc|Tick|NewTimer|NewTicker|Since|Until) context\.With(Timeout|Deadline)(Cause)?
		(net|tls)\.(Listen|Dial)(TCP|UDP|Unix|Packet|Timeout|WithDialer|Config)? (net|tls)\.Dialer
		httptest\.New\w*Server exec\.Command(Context)? cluster\.TolerateStalls`)

	// simulators run the function that they get on a simulated clock.
	simulators = map[string]bool{"synctest.Test": true, "simtest.Run": true, "bubbletest.Run": true}

	testFunctionName = anyOf(`(Test|Fuzz)([A-Z0-9_]\w*)?`)
)

// declaration is a function, method, variable or type in a test file or a support package.
type declaration struct {
	name     string
	node     ast.Node
	folder   string
	imports  map[string]string // The paths of the file's imports, by their names there.
	receiver string            // The type of a method.
}

// fullName has the form NAME or TYPE.METHOD.
func (d *declaration) fullName() string { return strings.TrimPrefix(d.receiver+"."+d.name, ".") }

func (d *declaration) id() string { return d.folder + " " + d.fullName() }

// body returns nil unless d is a function or a method.
func (d *declaration) body() *ast.BlockStmt {
	if f, ok := d.node.(*ast.FuncDecl); ok {
		return f.Body
	}
	return nil
}

// uses is what a declaration mentions outside simulations.
type uses struct {
	simulates    bool   // It calls one of the simulators.
	realClock    string // The first of realClockNames, if any.
	declarations []*declaration
	selectors    map[string]bool
}

type declarationKey struct{ folder, name string }

// testCode indexes the declarations. A name has several of them if build constraints or package clauses separate them.
type testCode struct {
	byName  map[declarationKey][]*declaration
	methods map[declarationKey][]*declaration // By their type.

	// ignoresTables treats the functions in composite literals as simulated. That is assumed for a test that starts a simulation,
	// because it passes the rows of its tables there.
	ignoresTables bool
	uses          map[*declaration]*uses // Filled by usesOf.

	listed        map[string]bool // By id.
	neededHelpers map[string]bool // The listed helpers whose use of the real clock a test has reached.
}

// realClockTests maps the id of each such test outside the long tier to one of its uses of the real clock. The uses that
// stand directly in a listed helper don't count. It also returns the helpers that had such a use.
func realClockTests(t *tree, listed map[string]bool) (found map[string]string, helpers map[string]bool) {
	code := testCode{
		byName: map[declarationKey][]*declaration{}, methods: map[declarationKey][]*declaration{},
		uses: map[*declaration]*uses{}, listed: listed, neededHelpers: map[string]bool{},
	}
	for _, s := range t.sources {
		if s.test || isSupport(s.folder) && s.folder != simulatedMachine {
			code.add(s)
		}
	}
	withoutTables := code
	withoutTables.ignoresTables = true
	withoutTables.uses = map[*declaration]*uses{}
	found = map[string]string{}
	for key, declarations := range code.byName {
		if !testFunctionName.MatchString(key.name) || key.name == "TestMain" {
			continue
		}
		for _, d := range declarations {
			if d.body() == nil || code.skipsInGate(d, d.body()) {
				continue
			}
			view := withoutTables
			if !slices.ContainsFunc(view.reachedBy(d), func(r *declaration) bool { return view.usesOf(r).simulates }) {
				view = code
			}
			if use := view.firstRealClock(d); use != "" {
				found[d.id()] = use
			}
		}
	}
	return found, code.neededHelpers
}

func (c testCode) add(s source) {
	imports := map[string]string{}
	for _, spec := range s.file.Imports {
		importPath, _ := strconv.Unquote(spec.Path.Value) // The parser has accepted it.
		name := path.Base(importPath)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		imports[name] = importPath
	}
	declare := func(name string, node ast.Node) {
		key := declarationKey{s.folder, name}
		c.byName[key] = append(c.byName[key], &declaration{name: name, node: node, folder: s.folder, imports: imports})
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.TypeSpec:
			declare(n.Name.Name, n)
		case *ast.ValueSpec:
			for _, name := range n.Names {
				declare(name.Name, n)
			}
		case *ast.FuncDecl:
			if n.Recv == nil {
				declare(n.Name.Name, n)
				break
			}
			key := declarationKey{s.folder, firstIdentifier(n.Recv.List[0].Type)}
			c.methods[key] = append(c.methods[key], &declaration{name: n.Name.Name, node: n, folder: s.folder, imports: imports, receiver: key.name})
		}
		return false
	})
}

func firstIdentifier(root ast.Node) string {
	for n := range ast.Preorder(root) {
		if id, ok := n.(*ast.Ident); ok {
			return id.Name
		}
	}
	return ""
}

// resolve returns the declarations that an expression in d names, and for an imported name also "PACKAGE.NAME".
func (c testCode) resolve(d *declaration, e ast.Node) (targets []*declaration, qualified string) {
	switch e := e.(type) {
	case *ast.Ident:
		targets = c.byName[declarationKey{d.folder, e.Name}]
		declaredThere := func(target *declaration) bool { return e.Obj.Decl == target.node }
		if e.Obj != nil && !slices.ContainsFunc(targets, declaredThere) {
			return nil, "" // A local name.
		}
		return targets, ""
	case *ast.SelectorExpr:
		if x, ok := e.X.(*ast.Ident); ok && x.Obj == nil && d.imports[x.Name] != "" {
			importPath := d.imports[x.Name]
			return c.byName[declarationKey{strings.TrimPrefix(importPath, modulePath+"/"), e.Sel.Name}], path.Base(importPath) + "." + e.Sel.Name
		}
	}
	return nil, ""
}

// firstRealClock describes the nearest use of the real clock that a test reaches, or returns "".
func (c testCode) firstRealClock(test *declaration) (first string) {
	for _, d := range c.reachedBy(test) {
		use := c.usesOf(d).realClock
		switch {
		case use == "":
		case d == test:
			first = use
		case c.listed[d.id()]:
			c.neededHelpers[d.id()] = true
		case first == "":
			first = use + " in " + d.id()
		}
	}
	return first
}

// reachedBy returns the test and the declarations that it reaches, nearest first.
func (c testCode) reachedBy(test *declaration) []*declaration {
	reached := []*declaration{test}
	seen := map[*declaration]bool{test: true}
	selectors := map[string]bool{}
	var methods []*declaration // Those of the reached types.
	for i := 0; i < len(reached); i++ {
		d := reached[i]
		u := c.usesOf(d)
		maps.Copy(selectors, u.selectors)
		if d.receiver == "" {
			methods = append(methods, c.methods[declarationKey{d.folder, d.name}]...)
		}
		next := slices.Clone(u.declarations)
		for _, m := range methods {
			if selectors[m.name] {
				next = append(next, m)
			}
		}
		for _, n := range next {
			if !seen[n] {
				seen[n] = true
				reached = append(reached, n)
			}
		}
	}
	return reached
}

func (c testCode) usesOf(d *declaration) *uses {
	if u := c.uses[d]; u != nil {
		return u
	}
	u := &uses{selectors: map[string]bool{}}
	c.uses[d] = u
	fieldNames := map[ast.Node]bool{}
	c.walkRealParts(d, func(n ast.Node) {
		targets, qualified := c.resolve(d, n)
		switch n := n.(type) {
		case *ast.SelectorExpr:
			fieldNames[n.Sel] = true
			if x, _ := n.X.(*ast.Ident); qualified == "" && (x == nil || x.Name != "t") { // Many types have a Run like that of testing.T.
				u.selectors[n.Sel.Name] = true
			}
		case *ast.KeyValueExpr:
			fieldNames[n.Key] = true
		case *ast.FuncDecl:
			fieldNames[n.Name] = true
		}
		if fieldNames[n] {
			return
		}
		if simulators[qualified] {
			u.simulates = true
			return
		}
		u.declarations = append(u.declarations, targets...)
		if u.realClock == "" && qualified != "" && realClockNames.MatchString(qualified) {
			u.realClock = qualified
		}
	})
	return u
}

// walkRealParts visits the nodes of d, except the functions that it passes to a simulation, and its subtests of the long tier.
func (c testCode) walkRealParts(d *declaration, visit func(ast.Node)) {
	simulated := map[ast.Node]bool{}
	ast.Inspect(d.node, func(n ast.Node) bool {
		if n == nil || simulated[n] {
			return false
		}
		if table, ok := n.(*ast.CompositeLit); ok && c.ignoresTables {
			for _, element := range table.Elts {
				simulated[functionIn(element)] = true
			}
		}
		if subtest, ok := n.(*ast.FuncLit); ok && c.skipsInGate(d, subtest.Body) {
			return false
		}
		if call, ok := n.(*ast.CallExpr); ok && len(call.Args) > 0 {
			targets, qualified := c.resolve(d, call.Fun)
			if simulators[qualified] {
				simulated[call.Args[len(call.Args)-1]] = true
			} else if len(targets) > 0 && targets[0] != d && c.simulatesLastArgument(targets[0]) {
				simulated[call.Args[len(call.Args)-1]] = true
			}
		}
		visit(n)
		return true
	})
}

// functionIn returns the value of a composite literal's element if it may be a function, and otherwise nil.
func functionIn(element ast.Expr) ast.Node {
	switch e := element.(type) {
	case *ast.KeyValueExpr:
		return functionIn(e.Value)
	case *ast.FuncLit, *ast.Ident, *ast.SelectorExpr:
		return e
	}
	return nil
}

// simulatesLastArgument reports whether d is a function whose last parameter is a function that it uses only in simulations.
func (c testCode) simulatesLastArgument(d *declaration) bool {
	f, ok := d.node.(*ast.FuncDecl)
	if !ok || f.Type.Params.NumFields() == 0 {
		return false
	}
	last := f.Type.Params.List[len(f.Type.Params.List)-1]
	if _, isFunc := last.Type.(*ast.FuncType); !isFunc {
		return false
	}
	mentions := 0
	c.walkRealParts(d, func(n ast.Node) {
		if id, ok := n.(*ast.Ident); ok && id.Obj != nil && id.Obj.Decl == last {
			mentions++
		}
	})
	return mentions == 1 // The parameter itself.
}

// skipsInGate reports whether a function's body in d always calls sizetest.LongOnly, or skips unless a flag is given.
func (c testCode) skipsInGate(d *declaration, body *ast.BlockStmt) bool {
	return body != nil && slices.ContainsFunc(body.List, func(s ast.Stmt) bool {
		switch s := s.(type) {
		case *ast.IfStmt:
			if not, ok := s.Cond.(*ast.UnaryExpr); ok && c.callSkipsInGate(d, not.X) {
				return true
			}
			return isUnsetFlag(s.Cond) && beginsWithSkip(s.Body)
		case *ast.ExprStmt:
			return c.callSkipsInGate(d, s.X)
		case *ast.AssignStmt:
			return c.callSkipsInGate(d, s.Rhs[0])
		}
		return false
	})
}

func (c testCode) callSkipsInGate(d *declaration, e ast.Expr) bool {
	call, ok := e.(*ast.CallExpr)
	if !ok {
		return false
	}
	targets, qualified := c.resolve(d, call.Fun)
	return qualified == "sizetest.LongOnly" || len(targets) > 0 && targets[0] != d && c.skipsInGate(targets[0], targets[0].body())
}

// isUnsetFlag matches !*flag, *flag == "" and *flag == 0.
func isUnsetFlag(condition ast.Expr) bool {
	var operand ast.Expr
	switch e := condition.(type) {
	case *ast.UnaryExpr:
		operand = e.X
	case *ast.BinaryExpr:
		if zero, ok := e.Y.(*ast.BasicLit); ok && e.Op == token.EQL && (zero.Value == `""` || zero.Value == "0") {
			operand = e.X
		}
	}
	_, isFlag := operand.(*ast.StarExpr)
	return isFlag
}

func beginsWithSkip(block *ast.BlockStmt) bool {
	for n := range ast.Preorder(block) {
		if selector, ok := n.(*ast.SelectorExpr); ok {
			return strings.HasPrefix(selector.Sel.Name, "Skip")
		}
	}
	return false
}
