package command_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/testkit/goldentest"
)

const referenceFile = "../../docs/reference/commands.md"

// TestCommandReference checks that the reference page matches the command table.
func TestCommandReference(t *testing.T) {
	goldentest.Check(t, referenceFile, commandReference())
}

// commandReference renders the command table as Markdown, with one section per command group.
func commandReference() string {
	var b strings.Builder
	b.WriteString("# Commands\n\nThis page is generated from the command table by `go test ./datanode/command -run TestCommandReference -update`.\n" +
		"[Compatibility](compatibility.md) lists the differences from Redis.\n\n" +
		"- **Syntax.** A word in capitals is a literal keyword, and any other word stands for a value. `[x]` is optional, `[x ...]` may occur any\n" +
		"  number of times, and `(x|y)` is a required choice.\n" +
		"- **Access.** `anybody` may send the command, even before `AUTH`. A `tenant` command needs a session in a namespace, and works within\n" +
		"  that namespace. An `admin` command needs an admin token.\n" +
		"- **Kind.** A `write` is refused for a read-only token. A `read` reads the namespace's data.\n")
	specs := command.All()
	slices.SortStableFunc(specs, func(a, b family.Spec) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Name, b.Name)) })
	group := ""
	for i := range specs {
		s := &specs[i]
		if s.Group != group {
			group = s.Group
			fmt.Fprintf(&b, "\n## %s\n\n| command | access | kind | since Redis | summary |\n|---|---|---|---|---|\n", group)
		}
		if s.Run != nil || len(s.Subs) == 0 {
			referenceRow(&b, "", s)
		}
		for k := range s.Subs {
			referenceRow(&b, s.Name+" ", &s.Subs[k])
		}
	}
	return b.String()
}

func referenceRow(b *strings.Builder, container string, s *family.Spec) {
	who := map[family.Scope]string{
		family.ScopeDeny: "nobody", family.ScopeConnection: "anybody", family.ScopeTenant: "tenant", family.ScopeAdmin: "admin",
	}[s.Scope]
	kind := ""
	switch {
	case s.Flags&(family.FlagWrite|family.FlagShared) != 0:
		kind = "write"
	case s.Flags&family.FlagReadOnly != 0:
		kind = "read"
	}
	call := strings.TrimSpace(strings.ToUpper(container+s.Name) + " " + strings.ReplaceAll(s.Args, "|", "\\|"))
	fmt.Fprintf(b, "| `%s` | %s | %s | %s | %s |\n", call, who, kind, s.Since, s.Summary)
}
