// Package cli is the framework that all atoll commands share: command construction, exit codes, table, JSON and YAML
// output, progress bars, confirmation prompts, and connections to the admin API and to data nodes.
package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/help"
	"github.com/atolldb/atoll/internal/access/namepin"
	"github.com/atolldb/atoll/internal/access/secrettext"
	"github.com/atolldb/atoll/internal/host/machine"
)

// Execute runs one command line against the command tree, and returns the process's exit code. An error is printed as
// one line on stderr.
func Execute(ctx context.Context, m machine.Machine, tree func(*Program) *cobra.Command, args, environ []string, stdin io.Reader, stdout, stderr io.Writer) int {
	p := &Program{Machine: m, Environ: environ, Stdin: stdin, Stdout: stdout, stderr: &errorOutput{machine: m, direct: stderr}}
	defer p.stderr.close()
	p.Stderr = EscapeWriter{p.stderr}
	if f, ok := stderr.(*os.File); ok && IsTerminal(f) {
		p.screen = &screen{file: f}
		p.stderr.direct = p.screen
	}
	root := tree(p)
	root.SetArgs(args)
	c, err := root.ExecuteContextC(ctx)
	if err != nil {
		fmt.Fprintln(p.Stderr, "atoll: "+secrettext.HidePasswords(errorText(err, c.Flags()), slices.Concat(args, environ)...))
	}
	return exitCode(err)
}

// Program is the process environment that all commands share.
type Program struct {
	Machine        machine.Machine
	Environ        []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Changes        Changes
	stderr         *errorOutput // What Stderr writes to.
	screen         *screen      // nil unless stderr is a terminal
}

// LoadConfig returns the configuration of a command of this program.
func (p *Program) LoadConfig(flags *pflag.FlagSet) (*config.Config, error) {
	c, err := config.Load(flags, p.Environ)
	if err != nil {
		return nil, err
	}
	c.Machine = p.Machine
	return c, nil
}

// NewRoot builds the top-level "atoll" command with the given subcommands.
func NewRoot(p *Program, commands ...*cobra.Command) *cobra.Command {
	root := Group("atoll", "A multi-tenant, disk-first database that speaks the Redis protocol", commands...)
	root.SilenceUsage = true
	root.SilenceErrors = true
	root.DisableSuggestions = true // Cobra's suggestions would make an error longer than one line.
	root.Version = CurrentBuild().String()
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetFlagErrorFunc(flagError)
	root.SetOut(p.Stdout)
	root.SetErr(p.Stderr)
	help.Install(root)
	config.AcceptValueForms(root)
	return root
}

// Group returns a command that only has subcommands. Run by itself, it prints its help, which lists them in the
// given order.
func Group(use, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: UnknownCommand, RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	help.AddCommands(c, commands...)
	return c
}

// commandHints has advice for commands that users of other systems expect, but Atoll doesn't have.
var commandHints = map[string]string{
	"atoll ns flush":      "send FLUSHALL with a token of the namespace, or with atoll cli --namespace NAME --write",
	"atoll balance":       "see atoll cluster balance",
	"atoll group balance": "see atoll cluster balance",
	"atoll meta add":      "a metadata node joins by itself when it starts: see --join in atoll meta --help, and atoll node invite",
	"atoll meta snapshot": "see atoll meta backup",
	"atoll tls init":      "the cluster's first metadata node creates the certificate authority when it starts",
}

// UnknownCommand is the argument check of a command group. It rejects an unknown subcommand, and suggests similar
// names.
func UnknownCommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	path := c.CommandPath()
	if hint := commandHints[path+" "+args[0]]; hint != "" {
		return fmt.Errorf("unknown command \"%s %s\": %s", path, args[0], hint)
	}
	c.SuggestionsMinimumDistance = 2
	if like := c.SuggestionsFor(args[0]); len(like) > 0 {
		return fmt.Errorf("unknown command \"%s %s\": did you mean %s?", path, args[0], strings.Join(like, " or "))
	}
	return fmt.Errorf("unknown command \"%s %s\": see %s --help", path, args[0], path)
}

// flagError reports a mistyped subcommand in preference to the unknown flag that results from it.
func flagError(c *cobra.Command, err error) error {
	if text, _, hasValue := strings.Cut(err.Error(), "="); hasValue && !strings.HasPrefix(text, "invalid argument") {
		err = errors.New(text) // The message quotes a mistyped flag, such as -token=SECRET.
	}
	if !c.HasSubCommands() {
		return err
	}
	return cmp.Or(UnknownCommand(c, c.Flags().Args()), err)
}

// withUsage appends the command's usage line to the errors of an argument check.
func withUsage(args cobra.PositionalArgs) cobra.PositionalArgs {
	return func(c *cobra.Command, given []string) error {
		if err := args(c, given); err != nil {
			return fmt.Errorf("%w; usage: %s", err, strings.TrimSuffix(c.UseLine(), " [flags]"))
		}
		return nil
	}
}

// Command returns a command that has the given configuration keys as flags, and runs f with the loaded configuration.
func (p *Program) Command(use, short string, args cobra.PositionalArgs, keys []string, f func(context.Context, *config.Config, []string) error) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Args: withUsage(args),
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkRestrictingFlags(c.Flags()); err != nil {
				return err
			}
			conf, err := p.LoadConfig(c.Flags())
			if err != nil {
				return err
			}
			if !slices.Contains(keys, "log-format") { // A command with a log, which may be JSON, writes the warnings there.
				for _, warning := range conf.FileWarnings {
					fmt.Fprintf(p.Stderr, "atoll: %s\n", warning)
				}
			}
			conf.BindAllInterfacesInContainer(config.NetworkDevicesDir)
			return p.Changes.conclude(f(namepin.NewContext(c.Context()), conf, args))
		},
	}
	config.AddFlags(c.Flags(), keys)
	completeChoices(c, keys)
	return c
}

// completeChoices registers shell completion for the keys that have a fixed set of values.
func completeChoices(c *cobra.Command, names []string) {
	for _, name := range names {
		if k, _ := config.FindKey(name); len(k.Choices) > 0 {
			// Registration fails only if the flag doesn't exist.
			_ = c.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(k.Choices, cobra.ShellCompDirectiveNoFileComp))
		}
	}
}
