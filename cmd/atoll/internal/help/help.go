// Package help prints --help and --help-all. Both list commands and flags under headings, with the common ones first.
// --help shows only what most people use, which a command's Brief and each configuration key's Common field say.
//
// No flag or command is marked as hidden, because cobra would then also drop it from manual pages and shell completion.
package help

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The annotations that this package sets on commands and flags.
const (
	positionAnnotation = "atoll-position" // A command's position in its parent's help, counted from 1.
	topicAnnotation    = "atoll-topic"    // The topic of a flag that is not a configuration key.

	// The fields of a command's Brief.
	paragraphsAnnotation = "atoll-brief-paragraphs"
	flagsAnnotation      = "atoll-brief-flags"
	commandsAnnotation   = "atoll-brief-commands"
)

// Install makes root and all its subcommands accept --help-all, and print their help with this package.
func Install(root *cobra.Command) {
	flags := root.PersistentFlags()
	brief := flags.BoolP("help", "h", false, "show the help, with what most people need")
	all := flags.Bool("help-all", false, "show the help, with all commands, flags and details")
	f := flags.Lookup("help-all")
	f.Value = helpAllFlag{f.Value, brief}
	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		if c.Name() == "help" && c.Flags().NArg() > 0 { // as in atoll help server --help-all
			if named, _, err := root.Find(c.Flags().Args()); err == nil {
				c = named
				c.InitDefaultHelpFlag()
			}
		}
		fmt.Fprint(c.OutOrStdout(), render(c, *all, widthOf(c.OutOrStdout())))
	})
}

// helpAllFlag also sets --help, which makes cobra print the help before it checks arguments and required flags.
type helpAllFlag struct {
	pflag.Value
	help *bool
}

func (f helpAllFlag) Set(s string) error {
	err := f.Value.Set(s)
	*f.help = *f.help || f.String() == "true"
	return err
}

// Under puts commands under a heading in the help of the parent that AddCommands gives them, and returns them.
func Under(heading string, commands ...*cobra.Command) []*cobra.Command {
	for _, c := range commands {
		c.GroupID = heading
	}
	return commands
}

// AddCommands adds subcommands that the help lists in the given order. Cobra itself sorts them by name, unless a global
// variable is changed.
func AddCommands(parent *cobra.Command, commands ...*cobra.Command) {
	for _, c := range commands {
		if c.GroupID != "" && !parent.ContainsGroup(c.GroupID) {
			parent.AddGroup(&cobra.Group{ID: c.GroupID, Title: c.GroupID})
		}
		parent.AddCommand(c)
		annotate(c, positionAnnotation, strconv.Itoa(len(parent.Commands())))
	}
}

func annotate(c *cobra.Command, name, value string) {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[name] = value
}

// render returns a command's help, in lines of at most width columns. Usage lines and examples are never wrapped.
func render(c *cobra.Command, all bool, width int) string {
	p := &page{width: width}
	text, shortened := description(c, all)
	p.writeText(text)
	p.WriteString("\nUsage:\n")
	if !c.HasAvailableSubCommands() || c.Flags().Lookup("data-dir") != nil { // Of the parents, only atoll meta does something by itself.
		p.WriteString("  " + c.UseLine() + "\n")
	}
	if c.HasAvailableSubCommands() {
		p.WriteString("  " + c.CommandPath() + " COMMAND\n")
	}
	if all && len(c.Aliases) > 0 {
		p.WriteString("\nAliases:\n  " + strings.Join(c.Aliases, ", ") + "\n")
	}
	if lines := examples(c, all); lines != "" {
		p.WriteString("\nExamples:\n" + lines + "\n")
	}
	commands, omittedCommands := commandRows(c, all)
	p.writeRows(commands)
	flags, omittedFlags := flagRows(c, all)
	p.writeRows(flags)

	var hints []string
	if rest := describeOmitted(omittedCommands, omittedFlags, shortened); rest != "" {
		hints = append(hints, c.CommandPath()+" --help-all shows "+rest+".")
	}
	if c.HasAvailableSubCommands() {
		hints = append(hints, c.CommandPath()+" COMMAND --help describes a command.")
	}
	if !c.HasParent() {
		hints = append(hints, "The manual begins at docs/README.md, in the source or in /usr/share/doc/atoll.")
	}
	if len(hints) > 0 {
		p.WriteString("\n")
	}
	for _, hint := range hints {
		p.writeText(hint)
	}
	return p.String()
}

// describeOmitted names what --help has left out, as in "3 more flags and more details". It returns "" if that is nothing.
func describeOmitted(commands, flags int, details bool) string {
	var parts []string
	count := func(n int, noun string) {
		switch {
		case n == 1:
			parts = append(parts, "1 more "+noun)
		case n > 1:
			parts = append(parts, fmt.Sprintf("%d more %ss", n, noun))
		}
	}
	count(commands, "command")
	count(flags, "flag")
	if details {
		parts = append(parts, "more details")
	}
	return strings.Join(parts, " and ")
}

// commandRows returns the subcommands that a command's help shows, and the number that it leaves out. They are in the order of
// AddCommands. Those that cobra or Pebble added follow by name.
func commandRows(parent *cobra.Command, all bool) (rows []row, omitted int) {
	commands := slices.Clone(parent.Commands())
	position := func(c *cobra.Command) int {
		n, _ := strconv.Atoi(c.Annotations[positionAnnotation])
		return cmp.Or(n, len(commands)+1)
	}
	slices.SortStableFunc(commands, func(a, b *cobra.Command) int { return position(a) - position(b) })
	for _, c := range commands {
		switch {
		case !c.IsAvailableCommand() && c.Name() != "help":
		case all || isCommonCommand(parent, c):
			rows = append(rows, row{cmp.Or(c.GroupID, "Commands"), "  " + c.Name(), c.Short})
		default:
			omitted++
		}
	}
	return rows, omitted
}
