package command

import (
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
)

// module is a Redis module whose commands Atoll has built in. Clients look for its name before they use the commands.
type module struct {
	name  string
	group string // The Spec.Group of its commands.
}

var builtInModules = [...]module{{"bf", "bloom"}, {"ReJSON", "json"}}

// moduleVersion is the version that the modules have in Redis 8.10.0, whose commands Atoll follows.
const moduleVersion = 81000

func moduleSpec() family.Spec {
	return family.Spec{Name: "module", Arity: -2, Scope: family.ScopeTenant, Group: "server", Since: "4.0.0",
		Summary: "Subcommands for modules. Atoll doesn't load modules.", Subs: []family.Spec{
			{Name: "list", Arity: 2, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagSession, Scope: family.ScopeTenant, Since: "4.0.0",
				Summary: "Lists the Redis modules whose commands are built in: JSON and Bloom filters.", Run: onSession(moduleList)},
			family.Help("5.0.0"),
		}}
}

func moduleList(c *Ctx) {
	c.Out.Array(len(builtInModules))
	for _, m := range builtInModules {
		c.Out.Map(4)
		textField(c.Out, "name", m.name)
		intField(c.Out, "ver", moduleVersion)
		textField(c.Out, "path", "")
		c.Out.BulkString("args")
		c.Out.Array(0)
	}
}

func infoModules(w *infoWriter) {
	for _, m := range builtInModules {
		w.line("module", "name="+m.name+",ver="+strconv.Itoa(moduleVersion)+",api=1,filters=0,usedby=[],using=[],options=[]")
	}
}

// inModule reports whether the command belongs to the built-in module with that name.
func (c *command) inModule(name string) bool {
	for _, m := range builtInModules {
		if m.name == name {
			return m.group == c.Group
		}
	}
	return false
}
