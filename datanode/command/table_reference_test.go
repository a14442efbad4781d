package command_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/testkit/goldentest"
)

const (
	referenceFile   = "../../docs/reference/commands.md"
	differencesFile = "../../docs/differences.md"
)

const referenceIntroduction = `# Commands

Generated from the command table by ~go test ./datanode/command -run TestCommandReference -update~.

This page names every command, and describes those that Redis lacks or that do something else in Atoll. [Compatibility](compatibility.md) has the
smaller differences. ~COMMAND DOCS name~ returns the syntax and summary of any command.

A *write* is refused for a read-only token, and an *admin* command needs an admin token. A client that needs a token can send only ~AUTH~,
~HELLO~, ~QUIT~, ~RESET~ and Sentinel's queries without one.
`

// TestCommandReference checks that the reference page matches the command table.
func TestCommandReference(t *testing.T) {
	goldentest.Check(t, referenceFile, commandReference())
}

// The manual's list of newer commands and options must not name one that Atoll has.
func TestMissingCommandsAreMissing(t *testing.T) {
	page, err := os.ReadFile(differencesFile)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "### Newer commands")
	section, _, _ = strings.Cut(section, "\n#")
	// A match is a command, a prefix with *, or a command and one of its options or subcommands.
	missing := regexp.MustCompile("`([A-Z]+)(\\*?)(?: ([A-Z-]+))?`").FindAllStringSubmatch(section, -1)
	if len(missing) < 20 {
		t.Fatalf("found only %q", missing)
	}
	keyword := regexp.MustCompile(`[A-Z-]+`)
	for _, spec := range runnableSpecs() {
		words := keyword.FindAllString(spec.Name+" "+spec.Args, -1)
		for _, match := range missing {
			name, isPrefix, option := match[1], match[2] != "", match[3]
			named := words[0] == name || isPrefix && strings.HasPrefix(words[0], name)
			if named && (option == "" || slices.Contains(words[1:], option)) {
				t.Errorf("the manual calls %s missing, but Atoll has %s %s", match[0], spec.Name, spec.Args)
			}
		}
	}
}

// runnableSpecs returns the commands and their subcommands other than HELP, sorted by Name, which is the full name in capitals.
func runnableSpecs() []family.Spec {
	var specs []family.Spec
	for _, spec := range command.All() {
		spec.Name = strings.ToUpper(spec.Name)
		if spec.Run != nil || len(spec.Subs) == 0 {
			specs = append(specs, spec)
		}
		for _, sub := range spec.Subs {
			if sub.Name == "help" {
				continue
			}
			sub.Name = spec.Name + " " + strings.ToUpper(sub.Name)
			sub.Group = spec.Group
			specs = append(specs, sub)
		}
	}
	slices.SortFunc(specs, func(a, b family.Spec) int { return cmp.Compare(a.Name, b.Name) })
	return specs
}

// commandReference renders the command table as Markdown, with one section per command group.
func commandReference() string {
	groups := map[string][]family.Spec{}
	for _, spec := range runnableSpecs() {
		groups[spec.Group] = append(groups[spec.Group], spec)
	}
	var b strings.Builder
	b.WriteString(strings.ReplaceAll(referenceIntroduction, "~", "`"))
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		fmt.Fprintf(&b, "\n## %s\n", group)
		writeReferenceSection(&b, groups[group])
	}
	return b.String()
}

// writeReferenceSection writes the names of a group's commands by the access that they need, and then the commands that have a description.
func writeReferenceSection(b *strings.Builder, specs []family.Spec) {
	names := map[string][]string{}
	var described []string
	for i := range specs {
		spec := &specs[i]
		access := referenceAccess(spec)
		call := spec.Name
		switch {
		case spec.Since == "none" || strings.HasPrefix(spec.Name, "NAMESPACE "): // Redis lacks it.
			call = strings.TrimSpace(spec.Name + " " + spec.Args)
		case !differsFromRedis(spec):
			names[access] = append(names[access], "`"+spec.Name+"`")
			continue
		}
		if access != "" {
			access = " (" + access + ")"
		}
		described = append(described, fmt.Sprintf("- `%s`%s: %s\n", call, access, spec.Summary))
	}
	for _, list := range []struct{ access, label string }{{"", ""}, {"write", "Writes: "}, {"admin", "Admin: "}} {
		if len(names[list.access]) > 0 {
			fmt.Fprintf(b, "\n%s%s\n", list.label, strings.Join(names[list.access], ", "))
		}
	}
	if len(described) > 0 {
		b.WriteString("\n" + strings.Join(described, ""))
	}
}

// referenceAccess returns "admin", "write", or "" for a command that any token may send.
func referenceAccess(spec *family.Spec) string {
	switch {
	case spec.Scope == family.ScopeAdmin:
		return "admin"
	case spec.Flags&(family.FlagWrite|family.FlagShared) != 0:
		return "write"
	}
	return ""
}

// differsFromRedis reports whether a command of Redis does something else in Atoll, and its summary says what.
func differsFromRedis(spec *family.Spec) bool {
	return strings.HasPrefix(spec.Summary, "Refused") || slices.Contains([]string{
		"ASKING", "BGSAVE", "FAILOVER", "FUNCTION KILL", "MEMORY USAGE", "OBJECT IDLETIME", "PSYNC", "REPLICAOF",
		"SCRIPT DEBUG", "SCRIPT KILL", "SENTINEL CKQUORUM", "SHUTDOWN", "SYNC", "WAIT", "WAITAOF",
	}, spec.Name)
}
