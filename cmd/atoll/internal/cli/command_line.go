package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// CommandLine returns the words that run a command again. It leaves out --token, and has --secret read from stdin.
func CommandLine(c *cobra.Command, args []string) []string {
	var flags []string
	c.Flags().Visit(func(f *pflag.Flag) {
		for _, value := range shownValues(f) {
			flags = append(flags, "--"+f.Name+"="+value)
		}
	})
	path := strings.Fields(c.CommandPath())
	if c.ArgsLenAtDash() >= 0 {
		return slices.Concat(path, flags, []string{"--"}, args)
	}
	return slices.Concat(path, args, flags)
}

func shownValues(f *pflag.Flag) []string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return list.GetSlice()
	}
	value := f.Value.String()
	switch {
	case f.Name == "token":
		return nil
	case f.Name == "secret" && value != "":
		value = "-"
	case f.Value.Type() == "duration" && value == "":
		value = "0s"
	}
	return []string{value}
}

// shellLine quotes words for a POSIX shell.
func shellLine(words []string) string {
	quoted := slices.Clone(words)
	for i, word := range words {
		switch {
		case strings.ContainsAny(word, "\r\n"): // An error is printed on one line.
			quoted[i] = "$'" + strings.NewReplacer(`\`, `\\`, "'", `\'`, "\r", `\r`, "\n", `\n`).Replace(word) + "'"
		case !plainWord.MatchString(word):
			quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}
