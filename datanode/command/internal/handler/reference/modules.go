package reference

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// searchModule is the name, command group and ACL category of the only module that has no type of key.
const searchModule = "search"

// ModuleNames returns the names of the Redis modules whose commands Atoll has built in. Clients look for a module's name
// before they use its commands.
func ModuleNames() (names []string) {
	for _, m := range keytype.Modules() {
		if !slices.Contains(names, m.Name) {
			names = append(names, m.Name)
		}
	}
	return append(names, searchModule)
}

// ModuleVersion is the version that the modules have in Redis 8.10.0, whose commands Atoll follows.
const ModuleVersion = 81000

// ModuleList implements MODULE LIST.
func ModuleList(c *family.Ctx) {
	names := ModuleNames()
	c.Out.Array(len(names))
	for _, name := range names {
		c.Out.Map(4)
		wire.WriteTextField(c.Out, "name", name)
		wire.WriteIntField(c.Out, "ver", ModuleVersion)
		wire.WriteTextField(c.Out, "path", "")
		c.Out.BulkString("args")
		c.Out.Array(0)
	}
}

// inModule reports whether the command belongs to the built-in module with that name.
func (c Command) inModule(name string) bool {
	if c.Group == searchModule {
		return name == searchModule
	}
	return slices.ContainsFunc(keytype.Modules(), func(m *keytype.Module) bool { return m.Name == name && m.Group == c.Group })
}
