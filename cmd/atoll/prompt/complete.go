package prompt

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode"
)

// completer completes the names of commands, and of the subcommands of container commands such as CLIENT.
type completer struct {
	commands []datanode.Command
	// The state for cycling through completions with TAB. found has the completions of the line as it was when TAB was
	// first pressed.
	found []string
	next  int
	shown string // the line that the last TAB made
}

// complete handles a key press. TAB at the end of the line replaces the line with the next completion.
func (c *completer) complete(line string, pos int, key rune) (string, int, bool) {
	if key != '\t' {
		c.found = nil
		return "", 0, false
	}
	if pos != len(line) {
		return line, pos, true
	}
	if c.found == nil || line != c.shown {
		c.found, c.next = c.candidates(line), 0
	}
	if len(c.found) == 0 {
		return line, pos, true
	}
	c.shown = c.found[c.next]
	c.next = (c.next + 1) % len(c.found)
	return c.shown, len(c.shown), true
}

// candidates returns the possible completions of line, in the letter case that the user typed.
func (c *completer) candidates(line string) []string {
	words := strings.Split(line, " ")
	prefix := ""
	commands := c.commands
	switch len(words) {
	case 1:
	case 2:
		spec := c.find(words[0])
		if spec == nil || len(spec.Subs) == 0 {
			return nil
		}
		prefix, commands = words[0]+" ", spec.Subs
	default:
		return nil
	}
	typed := words[len(words)-1]
	upper := typed == "" || typed != strings.ToLower(typed)
	var found []string
	for i := range commands {
		name := commands[i].Name
		if !strings.HasPrefix(name, strings.ToLower(typed)) {
			continue
		}
		if upper {
			name = strings.ToUpper(name)
		}
		found = append(found, prefix+name)
	}
	slices.Sort(found)
	return found
}

func (c *completer) find(name string) *datanode.Command {
	i := slices.IndexFunc(c.commands, func(s datanode.Command) bool { return strings.EqualFold(s.Name, name) })
	if i < 0 {
		return nil
	}
	return &c.commands[i]
}

// help returns the help for a command, or the general help if words is empty.
func (c *completer) help(words []string) string {
	if len(words) == 0 {
		return "Type a command, \"help COMMAND\" for what it does, TAB to complete its name, \"quit\" to leave.\n"
	}
	spec := c.find(words[0])
	if spec == nil {
		return fmt.Sprintf("There is no command %q.\n", words[0])
	}
	var b strings.Builder
	name := strings.ToUpper(spec.Name)
	fmt.Fprintf(&b, "%s: %s\n  group %s, since Redis %s\n", strings.TrimSpace(name+" "+spec.Args), spec.Summary, spec.Group, spec.Since)
	for i := range spec.Subs {
		sub := &spec.Subs[i]
		fmt.Fprintf(&b, "  %s: %s\n", strings.TrimSpace(name+" "+strings.ToUpper(sub.Name)+" "+sub.Args), sub.Summary)
	}
	return b.String()
}
