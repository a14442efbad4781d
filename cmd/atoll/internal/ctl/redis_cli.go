package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/prompt"
)

// historyFile is the name of the prompt's history file in the home directory.
const historyFile = ".atoll_history"

// RedisCLICommand builds the "atoll cli" command, a Redis client. It runs an interactive prompt, a single Redis
// command, or a script from stdin.
func RedisCLICommand(p *cli.Program) *cobra.Command {
	keys := []string{config.FileKey, "data-dir", "resp-addr", "resp-tls-addr", "resp-tls-cert", "resp-socket", "admin-addr", "ca", "token"}
	var namespace namespaceFlags
	c := p.Command("cli [flags] [--] [COMMAND [ARG...]]", "Send Redis commands from a prompt, the arguments or stdin", noFlagsAfterCommand, keys,
		func(ctx context.Context, c *config.Config, args []string) error {
			if err := namespace.check(); err != nil {
				return err
			}
			client := &prompt.Client{
				Name: cli.RESPAddressOf(c).Addr,
				Dial: func(ctx context.Context) (net.Conn, error) { return cli.DialTrusted(ctx, c) }, Out: p.Stdout, Pretty: cli.IsTerminal(p.Stdout),
			}
			session := func(ctx context.Context) error { return cliSession(ctx, p, client, args) }
			if namespace.name != "" {
				return inNamespace(ctx, p, c, &namespace, client, session)
			}
			token, err := cli.AdminToken(c) // After any other error, no token is sent.
			if errors.Is(err, cli.ErrEmptyToken) {
				return err
			}
			if errors.Is(err, cli.ErrLoginNotForRedis) || cli.IsOnlyForAPI(token) {
				return fmt.Errorf("%w, or give --namespace for a temporary one", cli.ErrLoginNotForRedis)
			}
			client.Token = token
			return session(ctx)
		})
	namespace.register(c.Flags())
	c.Long = c.Short + `.

The token is --token or ATOLL_TOKEN, and may be an admin's or a namespace's. It defaults to the admin token in the data
directory; if there is none, no token is sent. With TLS, the node's certificate must be valid for the address according
to --ca or the system's CAs, or be the certificate in --resp-tls-cert.

On a terminal, TAB completes command names. The history is saved in ~/` + historyFile + `, except for lines that may
contain a token. In a script, a line that begins with # is a comment. The exit code is 1 if any reply was an error.

Flags must come before COMMAND, and everything after it is sent to the server. An argument that looks like one of these
flags is rejected, unless -- precedes COMMAND.

With --namespace, the admin API creates a temporary token labelled "` + cli.LabelCLI + `" in that namespace, and revokes it when the
command ends. The audit log records both steps, but not the commands in between. The session counts against the
namespace's limits. If the process is killed, the token's secret is lost with it, and the token expires after --ttl.`
	c.DisableFlagsInUseLine = true
	c.Flags().SetInterspersed(false) // Everything after the Redis command's name belongs to that command.
	return c
}

// cliSession sends the command in args, or else the commands of stdin.
func cliSession(ctx context.Context, p *cli.Program, client *prompt.Client, args []string) error {
	defer client.Close()
	if len(args) > 0 {
		if err := client.Do(ctx, args); err != nil {
			return err
		}
		return client.Err()
	}
	in := p.Terminal()
	out, _ := p.Stdout.(*os.File)
	if in == nil || out == nil {
		return client.RunScript(ctx, config.DecodeText(p.Stdin))
	}
	terminal := struct {
		io.Reader
		io.Writer
	}{in, out}
	return client.Interact(ctx, terminal, func() (func(), error) { return rawMode(in) }, historyPath())
}

// noFlagsAfterCommand rejects flags of "atoll cli" that follow the Redis command. Such flags would be sent as arguments
// of the Redis command, which could then run on a different server or namespace than the user intended.
func noFlagsAfterCommand(c *cobra.Command, args []string) error {
	if c.ArgsLenAtDash() == 0 || len(args) == 0 {
		return nil
	}
	for _, arg := range args[1:] {
		flag, ok := strings.CutPrefix(arg, "--")
		flag, _, _ = strings.Cut(flag, "=")
		if ok && c.Flags().Lookup(flag) != nil {
			return fmt.Errorf("--%s comes after %s, so it would be sent to the server: move it before the command, or put -- before %[2]s to send it", flag, args[0])
		}
	}
	return nil
}

// rawMode puts a terminal into raw mode until restore is called.
func rawMode(f *os.File) (restore func(), err error) {
	state, err := term.MakeRaw(int(f.Fd()))
	if err != nil {
		return nil, err
	}
	return func() { _ = term.Restore(int(f.Fd()), state) }, nil // there is nothing left to do if it fails
}

// historyPath returns the path of the history file, or "" if there is no home directory.
func historyPath() string {
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	return filepath.Join(home, historyFile)
}
