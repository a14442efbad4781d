package help

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// Brief says which parts of a command's help --help shows. A field that is zero shows all of its part.
type Brief struct {
	Paragraphs int    // How many paragraphs of the description follow its summary.
	Flags      string // The names of flags, separated by spaces. Common configuration keys, and flags that the shown text names, are shown too.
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

// isCommonFlag reports whether a command's --help shows one of its flags, whatever its examples use.
func isCommonFlag(c *cobra.Command, f *pflag.Flag) bool {
	listed := strings.Fields(c.Annotations[flagsAnnotation])
	text, _ := description(c, false)
	if slices.Contains(listed, f.Name) || namesFlag(text, f) {
		return true
	}
	if topicOf(f) == ownTopic {
		return len(listed) == 0
	}
	key, _ := config.KeyOf(f)
	return key.Common
}

var flagInText = regexp.MustCompile(`--[a-z-]*[a-z]`)

func namesFlag(text string, f *pflag.Flag) bool {
	return slices.Contains(flagInText.FindAllString(text, -1), "--"+f.Name)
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
// isn't common.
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
