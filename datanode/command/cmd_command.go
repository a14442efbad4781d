package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/reference"
)

func commandSubs() []family.Spec {
	sub := func(name string, arity int, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant,
			Since: since, Summary: summary, Run: onSession(run)}
	}
	return []family.Spec{
		sub("count", 2, "2.8.13", "Counts the commands.", onCatalog((*reference.Catalog).Count)),
		sub("info", -2, "2.8.13", "Returns the arity, flags, keys and categories of commands.", onCatalog((*reference.Catalog).Info)),
		sub("list", -2, "7.0.0", "Lists the commands' names.", onCatalog((*reference.Catalog).List)),
		sub("docs", -2, "7.0.0", "Describes what commands do, and which Redis version introduced them.", onCatalog((*reference.Catalog).Docs)),
		sub("getkeys", -4, "2.8.13", "Finds the keys in a command line.", commandGetKeys(false)),
		sub("getkeysandflags", -4, "7.0.0", "Finds the keys in a command line, and reports how the command accesses each.", commandGetKeys(true)),
		family.Help("5.0.0"),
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
	c.ex.table.catalog.WriteAll(c.Out)
}

// onCatalog returns a handler that answers from the catalog of the executor's commands.
func onCatalog(run func(*reference.Catalog, *family.Ctx)) func(*Ctx) {
	return func(c *Ctx) { run(c.ex.table.catalog, &c.Ctx) }
}

// help implements the HELP subcommand of any command that has subcommands.
func help(c *Ctx) { reference.WriteHelp(c.Out, &find(c.ex.table.byName, c.Args[0]).Spec) }

// commandGetKeys returns the handler of COMMAND GETKEYS or, if flags is true, of COMMAND GETKEYSANDFLAGS.
func commandGetKeys(flags bool) func(*Ctx) {
	return func(c *Ctx) {
		args := c.Args[2:]
		cmd := find(c.ex.table.byName, args[0])
		if cmd != nil && cmd.subs != nil && len(args) > 1 {
			cmd = find(cmd.subs, args[1])
		}
		if cmd == nil {
			c.Out.Error("ERR Invalid command specified")
			return
		}
		reference.WriteKeys(c.Out, &cmd.Spec, args, flags)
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
