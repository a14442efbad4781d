package released

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

const modulePath = "github.com/atolldb/atoll"

// growing lists the constants that are defined to grow: with the format version, the number of types, and the Redis version.
var growing = []string{"rpc.FormatNewest", "store.TypesEnd", "script.Version"}

// TestGoAPI compares the exported Go names with those of each release. Where two releases conflict, for example in a function's signature,
// the later release wins, and the declaration must be listed in contradicted.
func TestGoAPI(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	loader := &apiLoader{files: token.NewFileSet(), checked: make(map[string]*types.Package)}
	compared := sizetest.Pick(t, []release{lastRelease()}, releases[:]) // The last release has the names of the earlier ones.
	var apis []*apidiff.Module
	for _, r := range compared {
		apis = append(apis, loader.load(t, r.source(t)))
	}
	current, latest := loader.load(t, "../.."), apis[len(apis)-1]
	for i, r := range compared {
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
	internal := pairInternalTypes(latest, current)
	for _, old := range internal.released {
		for member, change := range changedMembers(current, internal, old, internal.successors[fullName(old)]) {
			t.Errorf("%s.%s, which the last release exposes: %s; keep it as a deprecated member", fullName(old), member, change)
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
	internal := pairInternalTypes(from, to)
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
		case sides == nil || resolve(to, pkg, internal.rename(sides[1])) != resolve(to, pkg, sides[2]):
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
			for member, change := range changedMembers(to, internal, old, moved) {
				add(pkg.Path(), name, member, change)
			}
		}
	}
	return changes
}

// changedMembers compares the exported fields and methods of a type with those of its successor in the version to.
func changedMembers(to *apidiff.Module, internal *internalTypes, old, successor types.Object) map[string]string {
	changes := make(map[string]string)
	for _, member := range exportedMembers(old.Type()) {
		now := memberOf(successor, member.Name())
		if now == nil {
			changes[member.Name()] = "removed"
			continue
		}
		was := resolve(to, "", internal.rename(signature(member)))
		is := resolve(to, "", signature(now))
		if was != is {
			changes[member.Name()] = "changed from " + was + " to " + is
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

// apiLoader loads several versions of the module. It compiles nothing, and checks the dependencies that they share only once.
type apiLoader struct {
	files   *token.FileSet
	checked map[string]*types.Package // By a package's directory and the identities of its imports.
}

// load returns the packages that other modules can import.
func (l *apiLoader) load(t *testing.T, dir string) *apidiff.Module {
	t.Helper()
	loaded, err := packages.Load(&packages.Config{
		Context: t.Context(),
		Dir:     dir,
		Env:     append(os.Environ(), "CGO_ENABLED=0"),
		Mode:    packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps,
	}, "./...")
	cluster.Must(t, err)
	public := slices.DeleteFunc(loaded, func(p *packages.Package) bool {
		return p.Name == "main" || isInternal(p.PkgPath)
	})
	if len(public) == 0 {
		t.Fatalf("%s has no packages", dir)
	}
	for p := range packages.Postorder(public) {
		if len(p.Errors) > 0 {
			t.Fatalf("load %s: %v", p.PkgPath, p.Errors)
		}
		p.Types = l.check(t, p)
	}
	api := &apidiff.Module{Path: modulePath}
	for _, p := range public {
		api.Packages = append(api.Packages, p.Types)
	}
	return api
}

// check type-checks the declarations of a package whose imports have been checked.
func (l *apiLoader) check(t *testing.T, p *packages.Package) *types.Package {
	if p.PkgPath == "unsafe" {
		return types.Unsafe
	}
	parts := []string{p.Dir}
	for _, name := range slices.Sorted(maps.Keys(p.Imports)) {
		parts = append(parts, fmt.Sprintf("%p", p.Imports[name].Types))
	}
	key := strings.Join(parts, " ")
	if l.checked[key] != nil {
		return l.checked[key]
	}
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(l.files, name, nil, parser.SkipObjectResolution)
		cluster.Must(t, err)
		files = append(files, file)
	}
	config := types.Config{IgnoreFuncBodies: true, Importer: checkedImports(p.Imports)}
	checked, err := config.Check(p.PkgPath, l.files, files, nil)
	cluster.Must(t, err)
	l.checked[key] = checked
	return checked
}

type checkedImports map[string]*packages.Package

func (c checkedImports) Import(path string) (*types.Package, error) { return c[path].Types, nil }
