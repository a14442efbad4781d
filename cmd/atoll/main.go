// Command atoll is a multi-tenant, disk-first database that speaks the Redis protocol: the server, and
// the commands of its operators.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func main() {
	rpc.SizeBuffers()
	os.Exit(run(untilSignal(os.Stderr), os.Args[1:], os.Environ(), os.Stdin, os.Stdout, os.Stderr))
}

// upgradePending is the exit code of a command that waits for nodes to be upgraded; all other errors end with 1.
const upgradePending = 3

// notEverywhere is the exit code of a revocation that is made, and that some data nodes don't know of.
const notEverywhere = 4

// errNotEverywhere marks what ends with that code.
var errNotEverywhere = errors.New("it is made, but not everywhere")

// incomplete is the exit code of a command that ran to its end, and left something out.
const incomplete = 5

// errIncomplete marks the errors that end with that code.
var errIncomplete = errors.New("the result is incomplete")

// differs is the exit code of a dry run that found a difference, with --exit-code. It isn't 2, which is the exit code of a Go panic.
const differs = 6

// errDiffers marks the errors that end with that code.
var errDiffers = errors.New("the cluster differs from the file")

// run executes one command line and returns the process's exit code. What goes wrong is one line on
// stderr.
func run(ctx context.Context, args, environ []string, stdin io.Reader, stdout, stderr io.Writer) int {
	p := &program{environ: environ, stdin: stdin, stdout: stdout, stderr: visible{stderr}}
	if f, ok := stderr.(*os.File); ok && isTerminal(f) {
		p.screen = &screen{file: f}
		p.stderr = visible{p.screen}
	}
	root := newRoot(p)
	root.SetArgs(args)
	if c, err := root.ExecuteContextC(ctx); err != nil {
		fmt.Fprintln(p.stderr, "atoll: "+errorText(err, c.Flags()))
		if hasCode(err, adminapi.CodeUpgradePending) {
			return upgradePending
		}
		if errors.Is(err, errNotEverywhere) {
			return notEverywhere
		}
		if errors.Is(err, errIncomplete) {
			return incomplete
		}
		if errors.Is(err, errDiffers) {
			return differs
		}
		return 1
	}
	return 0
}

// program is what the commands share.
type program struct {
	environ        []string
	stdin          io.Reader
	stdout, stderr io.Writer
	screen         *screen // nil unless stderr is a terminal
}

func newRoot(p *program) *cobra.Command {
	root := &cobra.Command{
		Use:           "atoll",
		Short:         "A multi-tenant, disk-first database that speaks the Redis protocol",
		Args:          unknownCommand,
		RunE:          func(c *cobra.Command, _ []string) error { return c.Help() },
		SilenceUsage:  true,
		SilenceErrors: true,
		// An error stays one line.
		DisableSuggestions: true,
	}
	root.Version = thisBuild().String()
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetFlagErrorFunc(flagError)
	root.SetOut(p.stdout)
	root.SetErr(p.stderr)
	root.AddCommand(
		p.serverCommand(), p.metaCommand(), p.dataCommand(),
		p.nsCommand(), p.tokenCommand(), p.nodeCommand(), p.groupCommand(), p.lostCommand(), p.backupCommand(), p.clusterCommand(), p.tlsCommand(), p.auditCommand(), p.topCommand(),
		p.statusCommand(), p.healthCommand(), p.debugCommand(), p.benchCommand(), p.cliCommand(), p.importCommand(), p.exportCommand(), p.configCommand(), p.manCommand(), p.versionCommand(),
	)
	acceptValueForms(root)
	p.addCompletions(root)
	addExamples(root, examples())
	return root
}

// group returns a command that only holds others: without one of theirs it shows its help.
func group(use, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: unknownCommand, RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	c.AddCommand(commands...)
	return c
}

// elsewhere is where to find what others have commands for.
var elsewhere = map[string]string{
	"atoll meta add":      "a metadata node adds itself when it starts: see atoll meta --help about --join, and atoll node invite",
	"atoll meta snapshot": "see atoll meta backup",
	"atoll tls init":      "the cluster's first metadata node makes the authority when it starts",
}

// unknownCommand refuses the name of a command that a group doesn't hold, with those that may have been meant.
func unknownCommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	path := c.CommandPath()
	if hint := elsewhere[path+" "+args[0]]; hint != "" {
		return fmt.Errorf("there is no %s %s: %s", path, args[0], hint)
	}
	c.SuggestionsMinimumDistance = 2
	if like := c.SuggestionsFor(args[0]); len(like) > 0 {
		return fmt.Errorf("there is no %s %s: was %s meant?", path, args[0], strings.Join(like, " or "))
	}
	return fmt.Errorf("there is no %s %s: see %s --help", path, args[0], path)
}

// flagError puts the name of a command that doesn't exist before a flag that its group doesn't know.
func flagError(c *cobra.Command, err error) error {
	if !c.HasSubCommands() {
		return err
	}
	return cmp.Or(unknownCommand(c, c.Flags().Args()), err)
}

// usage has a command's refusal of its arguments say which it takes.
func usage(args cobra.PositionalArgs) cobra.PositionalArgs {
	return func(c *cobra.Command, given []string) error {
		if err := args(c, given); err != nil {
			return fmt.Errorf("%w; usage: %s", err, strings.TrimSuffix(c.UseLine(), " [flags]"))
		}
		return nil
	}
}

// command returns a command that takes the keys as flags, and runs f with its configuration.
func (p *program) command(use, short string, args cobra.PositionalArgs, keys []string, f func(context.Context, *config, []string) error) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Args: usage(args),
		RunE: func(c *cobra.Command, args []string) error {
			conf, err := loadConfig(c.Flags(), p.environ)
			if err != nil {
				return err
			}
			conf.openContainer(devices)
			return f(c.Context(), conf, args)
		},
	}
	addFlags(c.Flags(), keys)
	completeWords(c, keys)
	return c
}

// completeWords tells a shell the words that a key takes.
func completeWords(c *cobra.Command, names []string) {
	for _, name := range names {
		if k, _ := findKey(name); len(k.words) > 0 {
			// It only fails for a flag that there isn't.
			_ = c.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(k.words, cobra.ShellCompDirectiveNoFileComp))
		}
	}
}
