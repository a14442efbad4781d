package released

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"
)

const modulePath = "github.com/atolldb/atoll"

// growing lists the constants that are defined to grow: with the format version, the number of types, and the Redis version.
var growing = []string{"rpc.FormatNewest", "store.TypesEnd", "script.Version"}

// TestGoAPI compares the exported Go names with those of each release. Where two releases conflict, for example in a function's signature,
// the later release wins, and the declaration must be listed in contradicted.
func TestGoAPI(t *testing.T) {
	t.Parallel()
	var apis []*apidiff.Module
	for _, r := range releases {
		apis = append(apis, loadAPI(t, r.source(t)))
	}
	current, latest := loadAPI(t, "../.."), apis[len(apis)-1]
	for i, r := range releases {
		contradictions := incompatible(apis[i], latest, current)
		for name, change := range incompatible(apis[i], current, current) {
			_, conflicts := contradictions[name]
			conflicts = conflicts || contradictions[strings.TrimSuffix(name, path.Ext(name))] == "removed"
			switch {
			case slices.Contains(growing, name) && strings.HasPrefix(change, "value changed"):
			case !conflicts, change == "removed" && strings.Count(name, ".") == 1:
				t.Errorf("%s of %s: %s; keep the name in the package's deprecated.go", name, r.commit, change)
			case !slices.Contains(contradicted, name):
				t.Errorf("%s of %s: %s; list it in goapi_contradicted_test.go", name, r.commit, change)
			}
		}
	}
}

var (
	// A message of apidiff, such as "./datanode/store.(*Tx).Commit: removed".
	changeMessage = regexp.MustCompile(`^\./([\w/]+)\.[(*]*(\w+)\)?(?:\.(\w+))?[^:]*: (.*)$`)
	changedType   = regexp.MustCompile(`^changed from (.*) to (.*)$`)
	typeName      = regexp.MustCompile(`(?:([\w./]+)\.)?\b([A-Z]\w*)`)
)

// incompatible returns the incompatible changes between two versions, by names such as "store.Tx.Commit". A renamed
// type has the name that it has in current.
//
// apidiff doesn't follow aliases into other packages, nor fields of embedded pointers. So this function drops the changes
// that disappear when those are followed, and compares the members of moved types itself.
func incompatible(from, to, current *apidiff.Module) map[string]string {
	changes := make(map[string]string)
	add := func(pkg, name, member, change string) {
		if alias, ok := lookup(current, pkg, name).(*types.TypeName); ok {
			if named, ok := types.Unalias(alias.Type()).(*types.Named); ok && named.Obj().Pkg() == alias.Pkg() {
				name = named.Obj().Name()
			}
		}
		changes[strings.TrimSuffix(path.Base(pkg)+"."+name+"."+member, ".")] = change
	}
	for _, c := range apidiff.ModuleChanges(from, to).Changes {
		if c.Compatible {
			continue
		}
		m := changeMessage.FindStringSubmatch(c.Message)
		if m == nil { // such as a removed package
			changes[c.Message] = "incompatible"
			continue
		}
		pkg, name, member, change := modulePath+"/"+m[1], m[2], m[3], m[4]
		switch sides := changedType.FindStringSubmatch(change); {
		case change == "removed" && member != "" && memberOf(lookup(to, pkg, name), member) != nil:
		case sides == nil || resolve(to, pkg, sides[1]) != resolve(to, pkg, sides[2]):
			add(pkg, name, member, change)
		}
	}
	for _, pkg := range from.Packages {
		for _, name := range pkg.Scope().Names() {
			old, isType := pkg.Scope().Lookup(name).(*types.TypeName)
			moved := lookup(to, pkg.Path(), name)
			if !isType || !old.Exported() || moved == nil || !isAlias(moved) {
				continue
			}
			for _, member := range exportedMembers(old.Type()) {
				if now := memberOf(moved, member.Name()); now == nil {
					add(pkg.Path(), name, member.Name(), "removed")
				} else if was, is := resolve(to, "", signature(member)), resolve(to, "", signature(now)); was != is {
					add(pkg.Path(), name, member.Name(), "changed from "+was+" to "+is)
				}
			}
		}
	}
	return changes
}

func lookup(api *apidiff.Module, pkg, name string) types.Object {
	for _, p := range api.Packages {
		if p.Path() == pkg {
			return p.Scope().Lookup(name)
		}
	}
	return nil
}

func isAlias(o types.Object) bool {
	_, ok := o.Type().(*types.Alias)
	return ok
}

// resolve replaces each type name in text by the full name of the type that it denotes in api.
func resolve(api *apidiff.Module, pkg, text string) string {
	return typeName.ReplaceAllStringFunc(text, func(name string) string {
		m := typeName.FindStringSubmatch(name)
		if found, ok := lookup(api, cmp.Or(m[1], pkg), m[2]).(*types.TypeName); ok {
			return types.Unalias(found.Type()).String()
		}
		return name
	})
}

// memberOf returns a type's field or method, or nil.
func memberOf(typ types.Object, name string) types.Object {
	if typ == nil {
		return nil
	}
	member, _, _ := types.LookupFieldOrMethod(typ.Type(), true, nil, name)
	return member
}

func exportedMembers(typ types.Type) (members []types.Object) {
	for _, method := range typeutil.IntuitiveMethodSet(typ, nil) {
		members = append(members, method.Obj())
	}
	if s, ok := typ.Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			members = append(members, field)
		}
	}
	return slices.DeleteFunc(members, func(o types.Object) bool { return !o.Exported() })
}

var parameterName = regexp.MustCompile(`([(]|, )[a-z_]\w* `)

// signature returns the type of a field or method, without the names of parameters.
func signature(o types.Object) string {
	return parameterName.ReplaceAllString(o.Type().String(), "$1")
}

// loadAPI returns the packages that other modules can import. It type-checks only declarations, and compiles nothing.
func loadAPI(t *testing.T, dir string) *apidiff.Module {
	t.Helper()
	loaded, err := packages.Load(&packages.Config{
		Context:   t.Context(),
		Dir:       dir,
		Env:       append(os.Environ(), "CGO_ENABLED=0"),
		Mode:      packages.NeedName | packages.NeedTypes | packages.NeedSyntax | packages.NeedImports | packages.NeedDeps,
		ParseFile: parseDeclarations,
	}, "./...")
	if err != nil {
		t.Fatal(err)
	}
	// Type errors are expected: without function bodies, most imports are unused.
	for p := range packages.Postorder(loaded) {
		for _, e := range p.Errors {
			if e.Kind != packages.TypeError {
				t.Fatalf("load %s: %v", p.PkgPath, e)
			}
		}
	}
	api := &apidiff.Module{Path: modulePath}
	for _, p := range loaded {
		folders := strings.Split(strings.TrimPrefix(p.PkgPath, modulePath+"/"), "/")
		if p.Name != "main" && !slices.Contains(folders, "internal") {
			api.Packages = append(api.Packages, p.Types)
		}
	}
	if len(api.Packages) == 0 {
		t.Fatalf("%s has no packages", dir)
	}
	return api
}

func parseDeclarations(fset *token.FileSet, name string, text []byte) (*ast.File, error) {
	file, err := parser.ParseFile(fset, name, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			f.Body = nil
		}
	}
	return file, nil
}
