package command

import (
	"bytes"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/reference"
	"github.com/atolldb/atoll/datanode/datatype"
)

func commandSubs() []family.Spec {
	sub := func(name string, arity int, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant,
			Since: since, Summary: summary, Run: onSession(run)}
	}
	return []family.Spec{
		sub("count", 2, "2.8.13", "Counts the commands.", commandCount),
		sub("info", -2, "2.8.13", "Returns the arity, flags, keys and categories of commands.", commandInfo),
		sub("list", -2, "7.0.0", "Lists the commands' names.", commandList),
		sub("docs", -2, "7.0.0", "Describes what commands do, and which Redis version introduced them.", commandDocs),
		sub("getkeys", -4, "2.8.13", "Finds the keys in a command line.", commandGetKeys(false)),
		sub("getkeysandflags", -4, "7.0.0", "Finds the keys in a command line, and reports how the command accesses each.", commandGetKeys(true)),
		family.Help("5.0.0"),
	}
}

// topLevel yields the top-level commands in the order of the table.
func (t *Table) topLevel(yield func(*command) bool) {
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

// commandAll implements COMMAND without a subcommand. It is also called for an unknown subcommand.
func commandAll(c *Ctx) {
	if len(c.Args) > 1 {
		c.Out.Error(unknownSubcommand(c.Args[1], "COMMAND"))
		return
	}
	c.Out.Array(len(c.ex.table.byName))
	for cmd := range c.ex.table.topLevel {
		reference.WriteInfo(c.Out, cmd.describe())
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
			reference.WriteInfo(c.Out, cmd.describe())
			continue
		}
		c.Out.Null()
	}
}

func commandList(c *Ctx) {
	var m datatype.Pattern
	fits := func(*command) bool { return true }
	switch {
	case len(c.Args) == 2:
	case len(c.Args) == 5 && is(c.Args[2], "filterby") && is(c.Args[3], "module"):
		fits = func(cmd *command) bool { return cmd.inModule(c.Arg(4)) }
	case len(c.Args) == 5 && is(c.Args[2], "filterby") && is(c.Args[3], "aclcat"):
		want := strings.ToLower(c.Arg(4))
		fits = func(cmd *command) bool {
			return slices.Contains(reference.CategoriesOf(cmd.describe()), want)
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
	writeStrings(c.Out, names)
}

func commandDocs(c *Ctx) {
	var list []*command
	if len(c.Args) == 2 {
		list = slices.Collect(c.ex.table.topLevel)
	}
	for i := 2; i < len(c.Args); i++ {
		if cmd := c.ex.table.lookup(c.Arg(i)); cmd != nil {
			list = append(list, cmd)
		}
	}
	c.Out.Map(len(list))
	for _, cmd := range list {
		c.Out.BulkString(cmd.full)
		reference.WriteDocs(c.Out, cmd.describe())
	}
}

// help implements the HELP subcommand of any command that has subcommands.
func help(c *Ctx) {
	container := find(c.ex.table.byName, c.Args[0])
	c.Out.Array(1 + 2*len(container.Subs))
	c.Out.SimpleString(strings.ToUpper(container.Name) + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")
	for i := range container.Subs {
		s := &container.Subs[i]
		c.Out.SimpleString(strings.TrimSpace(strings.ToUpper(s.Name) + " " + s.Args))
		c.Out.SimpleString("    " + s.Summary)
	}
}

// parseGetKeysArgs returns the command line that COMMAND GETKEYS or GETKEYSANDFLAGS asks about, and the keys in that line. If
// ok is false, an error reply has been written.
func (c *Ctx) parseGetKeysArgs() (args [][]byte, keys []reference.Key, ok bool) {
	args = c.Args[2:]
	cmd := find(c.ex.table.byName, args[0])
	if cmd != nil && cmd.subs != nil && len(args) > 1 {
		cmd = find(cmd.subs, args[1])
	}
	switch {
	case cmd == nil:
		c.Out.Error("ERR Invalid command specified")
	case !cmd.Keys.MayHaveKeys() || cmd.Keys.NotKey:
		c.Out.Error("ERR The command has no key arguments")
	case !cmd.ArityOK(len(args)):
		c.Out.Error("ERR Invalid number of arguments specified for command")
	case len(cmd.Keys.Positions(args, nil)) == 0 && cmd.Flags&family.FlagScript == 0: // A script may have no keys.
		c.Out.Error("ERR Invalid arguments specified for command")
	default:
		return args, reference.KeysOf(&cmd.Spec, args), true
	}
	return nil, nil, false
}

// commandGetKeys returns the handler of COMMAND GETKEYS or, if flags is true, of COMMAND GETKEYSANDFLAGS.
func commandGetKeys(flags bool) func(*Ctx) {
	return func(c *Ctx) {
		args, keys, ok := c.parseGetKeysArgs()
		if !ok {
			return
		}
		c.Out.Array(len(keys))
		for _, k := range keys {
			if flags {
				c.Out.Array(2)
			}
			c.Out.Bulk(args[k.Index])
			if flags {
				reference.WriteSet(c.Out, k.Flags)
			}
		}
	}
}

// describe converts the command and its subcommands to the form from which package reference builds the replies to
// COMMAND.
func (c *command) describe() reference.Command {
	d := reference.Command{Spec: &c.Spec, FullName: c.full}
	for i := range c.Subs {
		d.Subcommands = append(d.Subcommands, c.subs[c.Subs[i].Name].describe())
	}
	return d
}
