package command

import (
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/reference"
)

func moduleSpec() family.Spec {
	return family.Spec{Name: "module", Arity: -2, Traits: family.TraitAPI, Scope: family.ScopeTenant, Group: "server", Since: "4.0.0",
		Summary: "Subcommands for modules. Atoll doesn't load modules.", Subs: []family.Spec{
			{Name: "list", Arity: 2, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagSession, Scope: family.ScopeTenant, Since: "4.0.0",
				Summary: "Lists the Redis modules whose commands are built in.", Run: reference.ModuleList},
			family.Help("5.0.0"),
		}}
}

func (w *infoWriter) modules() {
	for _, name := range reference.ModuleNames() {
		w.WriteField("module", "name="+name+",ver="+strconv.Itoa(reference.ModuleVersion)+",api=1,filters=0,usedby=[],using=[],options=[]")
	}
}
