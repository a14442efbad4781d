package help

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// The headings of a command's own flags, which come first, and of the help flags, which come last.
const (
	ownTopic  config.Topic = "Flags"
	helpTopic config.Topic = "Help flags"
)

// SetTopic lists a flag that is not a configuration key with the keys of a topic, instead of the command's own flags.
// Only --help-all shows it.
func SetTopic(flags *pflag.FlagSet, name string, topic config.Topic) {
	if err := flags.SetAnnotation(name, topicAnnotation, []string{string(topic)}); err != nil {
		panic(err) // The flag doesn't exist.
	}
}

// flagRows returns the flags that a command's help shows, and the number that it leaves out.
func flagRows(c *cobra.Command, all bool) (rows []row, omitted int) {
	var flags []*pflag.Flag
	c.Flags().VisitAll(func(f *pflag.Flag) { flags = append(flags, f) })
	// Keys keep the order of their table, in which related keys are neighbors. A command's own flags precede them,
	// by name, and those of SetTopic follow them.
	keys := config.Keys()
	position := func(f *pflag.Flag) int {
		if f.Annotations[topicAnnotation] != nil {
			return len(keys)
		}
		key, _ := config.KeyOf(f)
		return slices.IndexFunc(keys, func(k config.Key) bool { return k.Name == key.Name })
	}
	slices.SortStableFunc(flags, func(a, b *pflag.Flag) int { return position(a) - position(b) })

	shownExamples := examples(c, all)
	for _, topic := range slices.Concat([]config.Topic{ownTopic}, config.Topics(), []config.Topic{helpTopic}) {
		for _, f := range flags {
			switch {
			case f.Hidden, topicOf(f) != topic, topic == helpTopic && !all:
			case !all && !isCommonFlag(c, f) && !namesFlag(shownExamples, f):
				omitted++
			default:
				rows = append(rows, flagRow(topic, f))
			}
		}
	}
	return rows, omitted
}

// topicOf returns the heading of a flag.
func topicOf(f *pflag.Flag) config.Topic {
	if f.Name == "help" || f.Name == "help-all" {
		return helpTopic
	}
	key, _ := config.KeyOf(f)
	return cmp.Or(key.Topic, config.Topic(strings.Join(f.Annotations[topicAnnotation], "")), ownTopic)
}

// flagRow lets pflag format a flag's names, type and default, and splits that line at the gap between its columns.
func flagRow(topic config.Topic, f *pflag.Flag) row {
	var set pflag.FlagSet
	set.AddFlag(f)
	line := set.FlagUsages()
	dash := strings.Index(line, "-")
	name, text, _ := strings.Cut(line[dash:], "  ")
	return row{string(topic), line[:dash] + name, text}
}
