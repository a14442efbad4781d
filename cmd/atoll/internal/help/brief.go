package help

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// Brief says which parts of a command's help --help shows. A field that is zero shows all of its part.
type Brief struct {
	Paragraphs int    // How many paragraphs of the description follow its summary.
	Flags      string // The names of flags, separated by spaces. Configuration keys with a topic are also shown if they are Common.
	Commands   string // The names of the subcommands, separated by spaces.
}

// SetBrief shortens a command's --help. --help-all, the manual page and shell completion keep everything.
func SetBrief(c *cobra.Command, b Brief) {
	annotate(c, paragraphsAnnotation, strconv.Itoa(b.Paragraphs))
	annotate(c, flagsAnnotation, b.Flags)
	annotate(c, commandsAnnotation, b.Commands)
}

// isCommonCommand reports whether a command's --help shows one of its subcommands.
func isCommonCommand(parent, c *cobra.Command) bool {
	listed := strings.Fields(parent.Annotations[commandsAnnotation])
	return len(listed) == 0 || slices.Contains(listed, c.Name())
}

// description returns the text above a command's usage line, and whether paragraphs are left out of it.
func description(c *cobra.Command, all bool) (text string, shortened bool) {
	text = cmp.Or(c.Long, c.Short)
	shown, _ := strconv.Atoi(c.Annotations[paragraphsAnnotation])
	paragraphs := strings.Split(text, "\n\n")
	if all || shown == 0 || len(paragraphs) <= shown+1 {
		return text, false
	}
	return strings.Join(paragraphs[:shown+1], "\n\n"), true
}

// examples returns the lines of a command's examples. For --help, it leaves out those that use one of the command's own flags that
// its Brief doesn't list.
func examples(c *cobra.Command, all bool) string {
	isOmittedFlag := func(word string) bool {
		name, isFlag := strings.CutPrefix(word, "--")
		f := c.Flags().Lookup(name)
		return isFlag && f != nil && topicOf(f) == ownTopic && !isCommonFlag(c, f)
	}
	var shown strings.Builder
	for line := range strings.Lines(c.Example) {
		if all || !slices.ContainsFunc(strings.Fields(line), isOmittedFlag) {
			shown.WriteString(line)
		}
	}
	return strings.TrimSuffix(shown.String(), "\n")
}
