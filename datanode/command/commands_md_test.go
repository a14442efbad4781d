package command_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/family"
)

var updateReference = flag.Bool("update", false, "write COMMANDS.md anew")

// TestCommandReference holds COMMANDS.md to the table of commands.
func TestCommandReference(t *testing.T) {
	want := commandReference()
	if *updateReference {
		if err := os.WriteFile("COMMANDS.md", []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile("COMMANDS.md")
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("COMMANDS.md is not what the table says: run go test ./datanode/command -run TestCommandReference -update")
	}
}

// commandReference renders the table, group by group.
func commandReference() string {
	var b strings.Builder
	b.WriteString("# Commands\n\nMade from the table of commands by `go test ./datanode/command -run TestCommandReference -update`.\n\n" +
		"A word in capitals is sent as it is, another one stands for a value. `[x]` may be left out, `[x ...]` be there any number of times,\n" +
		"and of `(x|y)` one is there. *Who*: `anybody`, also before `AUTH`; a `tenant`'s session, in its own namespace;\n" +
		"an `admin`'s. *Kind*: what a read-only token may not do is a `write`. What differs from Redis is in [Compatibility](../../docs/compatibility.md).\n")
	specs := command.All()
	slices.SortStableFunc(specs, func(a, b family.Spec) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Name, b.Name)) })
	group := ""
	for i := range specs {
		s := &specs[i]
		if s.Group != group {
			group = s.Group
			fmt.Fprintf(&b, "\n## %s\n\n| command | who | kind | since Redis | what |\n|---|---|---|---|---|\n", group)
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
