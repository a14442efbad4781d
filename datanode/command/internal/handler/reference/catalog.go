package reference

import (
	"bytes"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
)

// Catalog answers questions about a set of commands. It is immutable.
type Catalog struct {
	topLevel []Command
	list     []Command          // Each top-level command, followed by its subcommands.
	byName   map[string]Command // By full name.
}

// NewCatalog returns the catalog of the given top-level commands, which it lists in this order.
func NewCatalog(topLevel []Command) *Catalog {
	t := &Catalog{topLevel: topLevel, byName: map[string]Command{}}
	for _, cmd := range topLevel {
		t.list = append(append(t.list, cmd), cmd.Subcommands...)
	}
	for _, cmd := range t.list {
		t.byName[cmd.FullName] = cmd
	}
	return t
}

// WriteAll writes the reply to COMMAND without a subcommand.
func (t *Catalog) WriteAll(out *family.Reply) {
	out.Array(len(t.topLevel))
	for _, cmd := range t.topLevel {
		WriteInfo(out, cmd)
	}
}

// Count implements COMMAND COUNT.
func (t *Catalog) Count(c *family.Ctx) { c.Out.Int(int64(len(t.topLevel))) }

// Info implements COMMAND INFO.
func (t *Catalog) Info(c *family.Ctx) {
	if len(c.Args) == 2 {
		t.WriteAll(c.Out)
		return
	}
	c.Out.Array(len(c.Args) - 2)
	for i := 2; i < len(c.Args); i++ {
		if cmd, ok := t.byName[strings.ToLower(string(c.Args[i]))]; ok {
			WriteInfo(c.Out, cmd)
			continue
		}
		c.Out.Null()
	}
}

// List implements COMMAND LIST.
func (t *Catalog) List(c *family.Ctx) {
	var m datatype.Pattern
	fits := func(Command) bool { return true }
	switch {
	case len(c.Args) == 2:
	case len(c.Args) == 5 && wire.IsKeyword(c.Args[2], "filterby") && wire.IsKeyword(c.Args[3], "module"):
		fits = func(cmd Command) bool { return cmd.inModule(string(c.Args[4])) }
	case len(c.Args) == 5 && wire.IsKeyword(c.Args[2], "filterby") && wire.IsKeyword(c.Args[3], "aclcat"):
		want := strings.ToLower(string(c.Args[4]))
		fits = func(cmd Command) bool {
			return slices.Contains(CategoriesOf(cmd), want)
		}
	case len(c.Args) == 5 && wire.IsKeyword(c.Args[2], "filterby") && wire.IsKeyword(c.Args[3], "pattern"):
		m = datatype.NewPattern(bytes.ToLower(c.Args[4]))
		fits = func(cmd Command) bool { return m.Match([]byte(cmd.FullName)) }
	default:
		c.Fail(family.ErrSyntax)
		return
	}
	var names []string
	for _, cmd := range t.list {
		if fits(cmd) {
			names = append(names, cmd.FullName)
		}
	}
	if m.Tired {
		c.Fail(family.ErrPattern)
		return
	}
	wire.WriteStrings(c.Out, names)
}

// Docs implements COMMAND DOCS.
func (t *Catalog) Docs(c *family.Ctx) {
	var list []Command
	if len(c.Args) == 2 {
		list = t.topLevel
	}
	for i := 2; i < len(c.Args); i++ {
		if cmd, ok := t.byName[strings.ToLower(string(c.Args[i]))]; ok {
			list = append(list, cmd)
		}
	}
	c.Out.Map(len(list))
	for _, cmd := range list {
		c.Out.BulkString(cmd.FullName)
		WriteDocs(c.Out, cmd)
	}
}

// ACLCat implements ACL CAT.
func (t *Catalog) ACLCat(c *family.Ctx) {
	categories := Categories()
	switch len(c.Args) {
	case 2:
		wire.WriteStrings(c.Out, categories)
	case 3:
		name := strings.ToLower(wire.Printable(c.Args[2], 128))
		if !slices.Contains(categories, name) {
			c.Out.Error("ERR Unknown category '" + wire.Printable(c.Args[2], 128) + "'")
			return
		}
		var found []string
		for _, cmd := range t.list {
			if slices.Contains(CategoriesOf(cmd), name) {
				found = append(found, cmd.FullName)
			}
		}
		wire.WriteStrings(c.Out, found)
	default:
		c.Out.Error("ERR unknown subcommand or wrong number of arguments for 'CAT'. Try ACL HELP.")
	}
}

// WriteHelp writes the reply to the HELP subcommand of a command that has subcommands.
func WriteHelp(out *family.Reply, container *family.Spec) {
	out.Array(1 + 2*len(container.Subs))
	out.SimpleString(strings.ToUpper(container.Name) + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")
	for i := range container.Subs {
		s := &container.Subs[i]
		out.SimpleString(strings.TrimSpace(strings.ToUpper(s.Name) + " " + s.Args))
		out.SimpleString("    " + s.Summary)
	}
}
