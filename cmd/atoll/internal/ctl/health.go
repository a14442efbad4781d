package ctl

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// writesWait is the timeout for checking that the node accepts writes, unless --writes is given. It is short because a
// failed check is then only a warning, and the calling supervisor may have a short timeout itself.
const writesWait = 300 * time.Millisecond

// healthResult is what the command prints as JSON.
type healthResult struct {
	adminapi.Health
	WritesRefused string `json:"writes_refused,omitempty"` // the reason, if writes are rejected
}

// HealthCommand builds the "atoll health" command, which probes the local node's listeners for a supervisor or a load
// balancer.
func HealthCommand(p *cli.Program) *cobra.Command {
	keys := []string{config.FileKey, "resp-addr", "resp-tls-addr", "resp-socket", "http-addr", "http-tls-cert", "timeout", "output"}
	var writes bool
	c := p.Command("health [server|meta|data]", "Exit with 0 if this machine's node is ready", cobra.MatchAll(cobra.MaximumNArgs(1), cobra.OnlyValidArgs), keys,
		func(ctx context.Context, c *config.Config, args []string) error {
			ctx, cancel := context.WithTimeout(ctx, c.Duration("timeout"))
			defer cancel()
			what := argOr(args, "server")
			if what == "meta" && writes {
				return errors.New("--writes doesn't apply to a metadata node, which takes no client writes: use health data or health server")
			}
			if what != "data" {
				if err := checkHTTP(ctx, c); err != nil {
					return err
				}
			}
			h := healthResult{Health: adminapi.Health{Status: "ok"}}
			if what != "meta" {
				refusal, err := checkRESP(ctx, c, writes)
				if err == nil && refusal != nil && writes {
					err = fmt.Errorf("writes are refused: %w", refusal)
				}
				if err != nil {
					return err
				}
				if refusal != nil {
					h.WritesRefused = refusal.Error()
				}
			}
			if c.StructuredOutput() {
				return p.Print(c, h, nil)
			}
			fmt.Fprintln(p.Stdout, h.Status)
			if h.WritesRefused != "" {
				fmt.Fprintf(p.Stderr, "atoll: writes are refused: %s\n", h.WritesRefused)
			}
			return nil
		})
	c.Long = c.Short + `.

A node is ready if it answers clients. That includes a replica that can't reach its primary, and a node whose disk is
full. Such nodes reject writes, and a line on stderr says why.

With --writes, rejected writes are an error too. The node reports how it would answer a write, and a replica that
forwards writes asks its primary. Nothing is written. Per-namespace limits, suspension and read-only settings are not
checked.

Use --writes for alerts only. It fails on every node at once while the primary's disk is full, or while any replicated
or durable namespace gets NOREPLICAS, although reads still work. Load balancers and supervisors should not use it: a
restart frees no disk space.`
	c.Flags().BoolVar(&writes, "writes", false, "also fail if a client's write would be rejected")
	c.ValidArgs = []string{"server", "meta", "data"}
	return c
}

// checkHTTP asks the local node's admin API whether it is ready. As in checkRESP, the certificate is not verified.
func checkHTTP(ctx context.Context, c *config.Config) error {
	addr := cli.DialableAddr(c.Text("http-addr"))
	if c.Text("http-tls-cert") != "" {
		addr = "https://" + addr
	}
	client, err := adminapi.NewClient(addr, "", cli.DialFrom(c.Machine), adminapi.WithTLS(&tls.Config{InsecureSkipVerify: true})) // no token is sent
	if err != nil {
		return err
	}
	defer client.Close()
	return client.Ready(ctx)
}

// checkRESP sends a PING, and then asks whether the node accepts writes. NOAUTH and a TLS alert that demands a client
// certificate both show that the node is ready; LOADING shows that it is not.
//
// refusal is the error that a write would get, or nil. Unless writes is set, the write check has a short timeout, and
// refusal is also nil if the node can't tell.
func checkRESP(ctx context.Context, c *config.Config, writes bool) (refusal, err error) {
	to := cli.RESPAddressOf(c)
	defer func() {
		if err != nil {
			err = fmt.Errorf("ping %s: %w", to.Addr, err)
		}
	}()
	conn, err := to.Dial(ctx, &tls.Config{InsecureSkipVerify: true}) // No token is sent, so the certificate need not be verified.
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if deadline, ok := ctx.Deadline(); ok {
		if err := conn.SetDeadline(deadline); err != nil {
			return nil, err
		}
	}
	r := bufio.NewReader(conn)
	line, err := cli.AskRESP(conn, r, "PING")
	// The server sent a TLS alert after the handshake.
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		if writes {
			return nil, errors.New("the node requires a client certificate, so writes can't be checked: connect with --resp-socket or --resp-addr instead")
		}
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if line != "+PONG" && !strings.HasPrefix(line, "-NOAUTH") {
		return nil, errors.New(strings.TrimPrefix(line, "-"))
	}
	if !writes {
		if err := conn.SetDeadline(time.Now().Add(writesWait)); err != nil {
			return nil, err
		}
	}
	line, err = cli.AskRESP(conn, r, "WRITABLE")
	late := errors.Is(err, os.ErrDeadlineExceeded)
	older := strings.HasPrefix(line, "-NOAUTH") || strings.HasPrefix(line, "-ERR unknown command")
	switch {
	case late && !writes:
		return fmt.Errorf("the primary has not answered within %s", writesWait), nil
	case writes && err != nil:
		return nil, err
	case writes && older:
		return nil, errors.New("the node doesn't report whether it accepts writes: it runs an older version, or is not on this machine")
	case err != nil || older || line == "+OK":
		return nil, nil
	}
	return errors.New(strings.TrimPrefix(line, "-")), nil
}
