package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/commands"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var (
	flagLine    = regexp.MustCompile(`(?m)^  (?:-\w, |    )--([\w-]+)`)
	commandLine = regexp.MustCompile(`(?m)^  ([a-z][\w-]*)  +\S`)
	serverWords = regexp.MustCompile(`to listen on|that serves|created if|disables it|reloaded`)
	headingLine = regexp.MustCompile(`(?m)^(\S.*):$`)
)

// stdoutOf runs a command line that must succeed, and returns its output.
func stdoutOf(t *testing.T, line string, more ...string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	args := append(strings.Fields(line)[1:], more...)
	code := cli.Execute(t.Context(), machine.Machine{}, commands.Tree, args, nil, strings.NewReader(""), &stdout, &stderr)
	if code != 0 || stderr.Len() > 0 && !slices.Contains(args, "__complete") { // Completion explains its directive on stderr.
		t.Fatalf("%q: exit code %d, %s", args, code, &stderr)
	}
	return stdout.String()
}

// matches returns the first group of each match in the part of a help text that follows the description.
func matches(re *regexp.Regexp, help string) (found []string) {
	_, lists, _ := strings.Cut(help, "\nUsage:\n")
	for _, m := range re.FindAllStringSubmatch(lists, -1) {
		found = append(found, m[1])
	}
	return found
}

// allCommands returns every command of the program, each with its inherited flags.
func allCommands() []*cobra.Command {
	root := commands.Tree(&cli.Program{})
	root.InitDefaultCompletionCmd()
	all := []*cobra.Command{root}
	for i := 0; i < len(all); i++ {
		all[i].InitDefaultHelpFlag()
		all = append(all, all[i].Commands()...)
	}
	return all
}

func TestEveryFlagAndCommandIsInHelpManualAndCompletion(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	stdoutOf(t, "atoll man", dir)
	for _, c := range sizetest.Sample(t, 20, allCommands()) {
		path := c.CommandPath()
		help := stdoutOf(t, path, "--help-all")
		manual, err := os.ReadFile(filepath.Join(dir, strings.ReplaceAll(path, " ", "-")+".1"))
		if err != nil {
			t.Error(err)
		}
		complete := strings.Replace(path, "atoll", "atoll __complete", 1)
		listed, offered := matches(flagLine, help), "\n"+stdoutOf(t, complete, "--")
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Annotations[cobra.BashCompOneRequiredFlag] != nil { // Cobra offers no other flag until this one is given.
				offered += stdoutOf(t, complete, "--"+f.Name+"=x", "--")
			}
		})
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if !slices.Contains(listed, f.Name) {
				t.Errorf("%s --help-all lacks --%s", path, f.Name)
			}
			if !regexp.MustCompile(`\\fB--` + f.Name + `\\fP`).Match(manual) {
				t.Errorf("the manual page of %s lacks --%s", path, f.Name)
			}
			if !strings.Contains(offered, "\n--"+f.Name+"\t") {
				t.Errorf("the completion of %s lacks --%s", path, f.Name)
			}
		})
		if !c.HasSubCommands() {
			continue
		}
		offered = "\n" + stdoutOf(t, complete, "")
		for _, sub := range c.Commands() {
			if !strings.Contains(help, "\n  "+sub.Name()+" ") || !strings.Contains(offered, "\n"+sub.Name()+"\t") {
				t.Errorf("the help or the completion of %s lacks %s", path, sub.Name())
			}
		}
	}
}

// --help stays short, and says how many commands and flags it leaves out.
func TestShortHelp(t *testing.T) {
	t.Parallel()
	const commandsMax, flagsMax, nodeFlagsMax, helpFlags = 16, 15, 18, 2
	for _, c := range sizetest.Sample(t, 20, allCommands()) {
		path := c.CommandPath()
		if strings.HasPrefix(path, "atoll debug pebble") {
			continue
		}
		brief, full := stdoutOf(t, path, "--help"), stdoutOf(t, path, "--help-all")
		flags, subcommands := matches(flagLine, brief), matches(commandLine, brief)
		limit := flagsMax
		if slices.Contains([]string{"atoll server", "atoll data", "atoll meta", "atoll config"}, path) {
			limit = nodeFlagsMax
			if !slices.Contains(flags, "data-dir") || !slices.Contains(flags, "join") {
				t.Errorf("%s --help lacks --data-dir or --join: %v", path, flags)
			}
		}
		if len(flags) > limit || len(subcommands) > commandsMax {
			t.Errorf("%s --help shows the flags %v and the commands %v: shorten it in help_briefs.go", path, flags, subcommands)
		}
		text, _, _ := strings.Cut(brief, "\nFlags:\n")
		text, _, _ = strings.Cut(text, " flags:\n")
		for _, m := range regexp.MustCompile(`--([a-z-]*[a-z])`).FindAllStringSubmatch(text, -1) {
			if limit == flagsMax && c.Flags().Lookup(m[1]) != nil && !strings.HasPrefix(m[1], "help") && !slices.Contains(flags, m[1]) {
				t.Errorf("%s --help names --%s, and doesn't describe it", path, m[1])
			}
		}
		if c.HasExample() && !strings.Contains(brief, "\nExamples:\n") {
			t.Errorf("%s --help leaves out all examples", path)
		}
		_, hint, _ := strings.Cut(strings.Join(strings.Fields(brief), " "), path+" --help-all shows")
		for noun, omitted := range map[string]int{
			"flag":    len(matches(flagLine, full)) - helpFlags - len(flags),
			"command": len(matches(commandLine, full)) - len(subcommands),
		} {
			want := fmt.Sprintf(" %d more %s", omitted, noun)
			if omitted > 0 && !strings.Contains(hint, want) || omitted == 0 && strings.Contains(hint, "more "+noun) {
				t.Errorf("%s --help leaves out %d %ss, but says %q", path, omitted, noun, hint)
			}
		}
	}
}

func TestShortHelpLeavesOutDetails(t *testing.T) {
	t.Parallel()
	brief, full := stdoutOf(t, "atoll ns restore --help"), stdoutOf(t, "atoll ns restore --help-all")
	for _, text := range []string{"Without --into", "--only 'user:*'", "--admin-addr", "and more details."} {
		if !strings.Contains(brief, text) {
			t.Errorf("--help lacks %q:\n%s", text, brief)
		}
	}
	for _, text := range []string{"If NAME has moved since", "--source-id", "--timeout"} {
		if strings.Contains(brief, text) || !strings.Contains(full, text) {
			t.Errorf("%q must be only in --help-all", text)
		}
	}
	const rareExample = "atoll ns create large --shards 8"
	if strings.Contains(stdoutOf(t, "atoll ns create --help"), rareExample) || !strings.Contains(stdoutOf(t, "atoll ns create --help-all"), rareExample) {
		t.Errorf("%q must be only in --help-all", rareExample)
	}
}

func TestWaysToAskForHelp(t *testing.T) {
	t.Parallel()
	for line, same := range map[string]string{
		"atoll":                                   "atoll --help",
		"atoll help":                              "atoll --help",
		"atoll server -h":                         "atoll server --help",
		"atoll help server":                       "atoll server --help",
		"atoll help server --help-all":            "atoll server --help-all",
		"atoll help ns create":                    "atoll ns create --help",
		"atoll --help-all config":                 "atoll config --help-all",
		"atoll config --help_all":                 "atoll config --help-all",
		"atoll config --help --help-all=false":    "atoll config --help",
		"atoll version --help-all=false":          "atoll version",
		"atoll config --token hunter2 --help-all": "atoll config --help-all",
	} {
		if got, want := stdoutOf(t, line), stdoutOf(t, same); got != want {
			t.Errorf("%s differs from %s:\n%s", line, same, got)
		}
	}
}

func TestHelpOrder(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]string{
		"atoll":              "Run, Tenants, Cluster, Sign-in, Data, Flags",
		"atoll server":       "Examples, Node, Memory, Redis clients, Sentinel and load balancers, Admin API and console, Cluster, Metrics and logs, Backups, saves and restores",
		"atoll ns":           "Create and change, Restrict and delete, Recover, Move between groups",
		"atoll ns create":    "Examples, Flags, Connection flags, Output flags",
		"atoll cli":          "Examples, Flags, Connection flags",
		"atoll ns rename":    "Examples, Connection flags, Output flags",
		"atoll backup list":  "Examples, Flags, Connection flags, Output flags", // Its --group is not the configuration key.
		"atoll debug verify": "Examples, Flags, Output flags",
	} {
		if got := strings.Join(matches(headingLine, stdoutOf(t, path, "--help")), ", "); got != want {
			t.Errorf("%s --help has the headings %s, want %s", path, got, want)
		}
	}
	if help := stdoutOf(t, "atoll --help"); !regexp.MustCompile(`\nRun:\n  server .*\n  data `).MatchString(help) {
		t.Errorf("the commands don't begin with server and data:\n%s", help)
	}
}

// Indented lines of a description, usage lines, examples and single words are not wrapped, and may be wider.
func TestHelpFitsEightyColumns(t *testing.T) {
	t.Parallel()
	for _, c := range sizetest.Sample(t, 20, allCommands()) {
		for line := range strings.Lines(stdoutOf(t, c.CommandPath(), "--help-all")) {
			line = strings.TrimSuffix(line, "\n")
			verbatim := line != "" && line[0] == ' ' && strings.Contains(c.Long+"\n  "+c.UseLine()+"\n"+c.Example, line)
			if len(line) > 80 && !verbatim && len(strings.Fields(line)) > 1 {
				t.Errorf("%s --help-all has a line of %d columns: %s", c.CommandPath(), len(line), line)
			}
		}
	}
}

func TestEveryKeyHasATopic(t *testing.T) {
	t.Parallel()
	for _, k := range config.Keys() {
		if !slices.Contains(config.Topics(), k.Topic) {
			t.Errorf("the row of %s in keys.go needs a Topic that config.Topics lists, or no help shows the flag", k.Name)
		}
	}
}

// The keys resp-addr and data-dir mean something else to a client than to a server.
func TestConnectionFlagsDescribeTheClient(t *testing.T) {
	t.Parallel()
	for _, c := range allCommands() {
		help := strings.Join(strings.Fields(stdoutOf(t, c.CommandPath(), "--help-all")), " ")
		if _, flags, ok := strings.Cut(help, "Connection flags:"); ok && serverWords.MatchString(flags) {
			t.Errorf("%s describes its connection flags as a server's: %s", c.CommandPath(), flags)
		}
	}
}
