package command

import (
	"bytes"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
)

func commandSubs() []family.Spec {
	sub := func(name string, arity int, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant,
			Since: since, Summary: summary, Run: onSession(run)}
	}
	return []family.Spec{
		sub("count", 2, "2.8.13", "Counts the commands.", commandCount),
		sub("info", -2, "2.8.13", "Tells commands' arity, flags, keys and categories.", commandInfo),
		sub("list", -2, "7.0.0", "Lists the commands' names.", commandList),
		sub("docs", -2, "7.0.0", "Tells what commands do, and which Redis has them first.", commandDocs),
		sub("getkeys", -4, "2.8.13", "Finds the keys in a command line.", commandGetKeys(false)),
		sub("getkeysandflags", -4, "7.0.0", "Finds the keys in a command line, and says how it uses them.", commandGetKeys(true)),
		family.Help("5.0.0"),
	}
}

// top yields the commands that aren't subcommands, as the table has them.
func (t *Table) top(yield func(*command) bool) {
	for _, c := range t.list {
		if t.byName[c.full] == c && !yield(c) {
			return
		}
	}
}

// lookup finds a command by its full name, "client|list" for a subcommand.
func (t *Table) lookup(name string) *command {
	outer, inner, isSub := strings.Cut(strings.ToLower(name), "|")
	c := t.byName[outer]
	if c == nil || !isSub {
		return c
	}
	return c.subs[inner]
}

// commandAll is COMMAND without a subcommand. One that is unknown comes here too.
func commandAll(c *Ctx) {
	if len(c.Args) > 1 {
		c.Out.Error(unknownSubcommand(c.Args[1], "COMMAND"))
		return
	}
	c.Out.Array(len(c.ex.table.byName))
	for cmd := range c.ex.table.top {
		writeInfo(c.Out, cmd)
	}
}

func commandCount(c *Ctx) { c.Out.Int(int64(len(c.ex.table.byName))) }

func commandInfo(c *Ctx) {
	if len(c.Args) == 2 {
		c.Args = c.Args[:1]
		commandAll(c)
		return
	}
	c.Out.Array(len(c.Args) - 2)
	for i := 2; i < len(c.Args); i++ {
		if cmd := c.ex.table.lookup(c.Arg(i)); cmd != nil {
			writeInfo(c.Out, cmd)
			continue
		}
		c.Out.Null()
	}
}

// writeInfo writes the ten elements of COMMAND INFO.
func writeInfo(out *Reply, cmd *command) {
	out.Array(10)
	out.BulkString(cmd.full)
	out.Int(int64(cmd.Arity))
	writeWords(out, flagsOf(cmd))
	out.Int(int64(cmd.Keys.First))
	out.Int(int64(cmd.Keys.Last))
	out.Int(int64(cmd.Keys.Step))
	names := categoriesOf(cmd)
	for i := range names {
		names[i] = "@" + names[i]
	}
	writeWords(out, names)
	tips := tipsOf(cmd)
	out.Set(len(tips))
	for _, tip := range tips {
		out.BulkString(tip)
	}
	out.Set(len(cmd.Keys.Uses))
	for i := range cmd.Keys.Uses {
		writeUse(out, &cmd.Keys.Uses[i])
	}
	out.Set(len(cmd.Subs))
	for i := range cmd.Subs {
		writeInfo(out, cmd.subs[cmd.Subs[i].Name])
	}
}

func commandList(c *Ctx) {
	var m datatype.Pattern
	fits := func(*command) bool { return true }
	switch {
	case len(c.Args) == 2:
	case len(c.Args) == 5 && is(c.Args[2], "filterby") && is(c.Args[3], "module"):
		fits = func(*command) bool { return false }
	case len(c.Args) == 5 && is(c.Args[2], "filterby") && is(c.Args[3], "aclcat"):
		want := strings.ToLower(c.Arg(4))
		fits = func(cmd *command) bool {
			return slices.Contains(categoriesOf(cmd), want)
		}
	case len(c.Args) == 5 && is(c.Args[2], "filterby") && is(c.Args[3], "pattern"):
		m = datatype.NewPattern(bytes.ToLower(c.Args[4]))
		fits = func(cmd *command) bool { return m.Match([]byte(cmd.full)) }
	default:
		c.Fail(family.ErrSyntax)
		return
	}
	var names []string
	for _, cmd := range c.ex.table.list {
		if fits(cmd) {
			names = append(names, cmd.full)
		}
	}
	if m.Tired {
		c.Fail(family.ErrPattern)
		return
	}
	c.Out.Array(len(names))
	for _, n := range names {
		c.Out.BulkString(n)
	}
}

func commandDocs(c *Ctx) {
	var list []*command
	if len(c.Args) == 2 {
		for cmd := range c.ex.table.top {
			list = append(list, cmd)
		}
	}
	for i := 2; i < len(c.Args); i++ {
		if cmd := c.ex.table.lookup(c.Arg(i)); cmd != nil {
			list = append(list, cmd)
		}
	}
	c.Out.Map(len(list))
	for _, cmd := range list {
		c.Out.BulkString(cmd.full)
		writeDocs(c.Out, cmd)
	}
}

func writeDocs(out *Reply, cmd *command) {
	arguments := parseArguments(cmd.Args)
	out.Map(3 + int(bit(len(arguments) > 0)+bit(len(cmd.Subs) > 0)))
	out.BulkString("summary")
	out.BulkString(cmd.Summary)
	out.BulkString("since")
	out.BulkString(cmd.Since)
	out.BulkString("group")
	out.BulkString(cmd.Group)
	if len(arguments) > 0 {
		out.BulkString("arguments")
		writeArguments(out, arguments)
	}
	if len(cmd.Subs) == 0 {
		return
	}
	out.BulkString("subcommands")
	out.Map(len(cmd.Subs))
	for i := range cmd.Subs {
		sub := cmd.subs[cmd.Subs[i].Name]
		out.BulkString(sub.full)
		writeDocs(out, sub)
	}
}

// help answers HELP for the container that it is called of.
func help(c *Ctx) {
	container := find(c.ex.table.byName, c.Args[0])
	c.Out.Array(1 + 2*len(container.Subs))
	c.Out.Simple(strings.ToUpper(container.Name) + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")
	for i := range container.Subs {
		s := &container.Subs[i]
		c.Out.Simple(strings.TrimSpace(strings.ToUpper(s.Name) + " " + s.Args))
		c.Out.Simple("    " + s.Summary)
	}
}
