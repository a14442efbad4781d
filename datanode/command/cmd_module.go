package command

import (
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/keytype"
)

// moduleNames returns the names of the Redis modules whose commands Atoll has built in. Clients look for a module's name
// before they use its commands.
func moduleNames() (names []string) {
	for _, m := range keytype.Modules() {
		if !slices.Contains(names, m.Name) {
			names = append(names, m.Name)
		}
	}
	return names
}

// moduleVersion is the version that the modules have in Redis 8.10.0, whose commands Atoll follows.
const moduleVersion = 81000

func moduleSpec() family.Spec {
	return family.Spec{Name: "module", Arity: -2, Scope: family.ScopeTenant, Group: "server", Since: "4.0.0",
		Summary: "Subcommands for modules. Atoll doesn't load modules.", Subs: []family.Spec{
			{Name: "list", Arity: 2, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagSession, Scope: family.ScopeTenant, Since: "4.0.0",
				Summary: "Lists the Redis modules whose commands are built in.", Run: onSession(moduleList)},
			family.Help("5.0.0"),
		}}
}

func moduleList(c *Ctx) {
	names := moduleNames()
	c.Out.Array(len(names))
	for _, name := range names {
		c.Out.Map(4)
		textField(c.Out, "name", name)
		intField(c.Out, "ver", moduleVersion)
		textField(c.Out, "path", "")
		c.Out.BulkString("args")
		c.Out.Array(0)
	}
}

func (w *infoWriter) modules() {
	for _, name := range moduleNames() {
		w.WriteField("module", "name="+name+",ver="+strconv.Itoa(moduleVersion)+",api=1,filters=0,usedby=[],using=[],options=[]")
	}
}

// inModule reports whether the command belongs to the built-in module with that name.
func (c *command) inModule(name string) bool {
	return slices.ContainsFunc(keytype.Modules(), func(m *keytype.Module) bool { return m.Name == name && m.Group == c.Group })
}
