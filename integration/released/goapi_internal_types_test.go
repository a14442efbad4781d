package released

import (
	"go/types"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// internalTypes pairs each internal type that a release exposes with the type that a later version has in the same place. Other
// modules can use the fields and methods of such a type, but can't name it. So it may move to another package, and must keep its members.
type internalTypes struct {
	successors map[string]*types.TypeName // By the full name in the release.
	released   []*types.TypeName
	visited    map[*types.Named]bool
}

// pairInternalTypes walks the exported declarations of two versions side by side.
func pairInternalTypes(from, to *apidiff.Module) *internalTypes {
	p := &internalTypes{successors: map[string]*types.TypeName{}, visited: map[*types.Named]bool{}}
	for _, pkg := range from.Packages {
		for _, name := range pkg.Scope().Names() {
			old := pkg.Scope().Lookup(name)
			now := lookup(to, pkg.Path(), name)
			if old.Exported() && now != nil {
				p.walk(old.Type(), now.Type())
			}
		}
	}
	return p
}

// rename replaces the release's internal types in text by their successors.
func (p *internalTypes) rename(text string) string {
	return typeName.ReplaceAllStringFunc(text, func(name string) string {
		if successor := p.successors[name]; successor != nil {
			return fullName(successor)
		}
		return name
	})
}

func fullName(t *types.TypeName) string { return t.Pkg().Path() + "." + t.Name() }

func isInternal(pkg string) bool { return slices.Contains(strings.Split(pkg, "/"), "internal") }

// walk pairs the types within old with those at the same places within now. It skips places where the two differ in shape.
func (p *internalTypes) walk(old, now types.Type) {
	now = types.Unalias(now)
	switch old := types.Unalias(old).(type) {
	case *types.Named:
		if now, ok := now.(*types.Named); ok {
			p.walkNamed(old, now)
		}
	case *types.Signature:
		if now, ok := now.(*types.Signature); ok {
			p.walk(old.Params(), now.Params())
			p.walk(old.Results(), now.Results())
		}
	case *types.Tuple:
		if now, ok := now.(*types.Tuple); ok {
			for i := range min(old.Len(), now.Len()) {
				p.walk(old.At(i).Type(), now.At(i).Type())
			}
		}
	case *types.Map:
		if now, ok := now.(*types.Map); ok {
			p.walk(old.Key(), now.Key())
			p.walk(old.Elem(), now.Elem())
		}
	case container:
		if now, ok := now.(container); ok {
			p.walk(old.Elem(), now.Elem())
		}
	}
}

// container is a pointer, a slice, an array or a channel.
type container interface {
	types.Type
	Elem() types.Type
}

func (p *internalTypes) walkNamed(old, now *types.Named) {
	for i := range min(old.TypeArgs().Len(), now.TypeArgs().Len()) {
		p.walk(old.TypeArgs().At(i), now.TypeArgs().At(i))
	}
	pkg := old.Obj().Pkg()
	if p.visited[old] || pkg == nil || !strings.HasPrefix(pkg.Path(), modulePath) {
		return
	}
	p.visited[old] = true
	// A type that has moved keeps its name. Any other type in its place is an incompatible change.
	if isInternal(pkg.Path()) && now.Obj().Name() == old.Obj().Name() {
		p.successors[fullName(old.Obj())] = now.Obj()
		p.released = append(p.released, old.Obj())
	}
	p.walk(old.Underlying(), now.Underlying())
	for _, member := range exportedMembers(old) {
		if successor := memberOf(now.Obj(), member.Name()); successor != nil {
			p.walk(member.Type(), successor.Type())
		}
	}
}
