package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// probeWait is the timeout for probing an address after a call to it has failed.
const probeWait = time.Second

// ExplainUnreachable replaces a network error by advice for the operator: nothing listens at admin-addr, the call timed
// out, or the address is a Redis port. Other errors are returned unchanged: a balancer may serve both protocols at one
// address, so an answer to PING explains only a request that got no HTTP response.
func ExplainUnreachable(ctx context.Context, c *config.Config, err error) error {
	if _, answered := errors.AsType[*adminapi.Problem](err); answered || exitCode(err) != 1 {
		return err
	}
	addr, maybe := c.AdminHost(), errors.Is(err, adminapi.ErrMaybe)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeWait)
	defer cancel()
	switch {
	case !isConnectionError(err):
		return err
	case errors.Is(err, syscall.ECONNREFUSED) && !maybe: // ErrMaybe means that the request was sent before the connection broke.
		return fmt.Errorf("nothing answers at %s: start a server there with atoll server, or set --admin-addr to the admin API of a running server", addr)
	case errors.Is(err, context.DeadlineExceeded) && !maybe:
		return fmt.Errorf("%s has not answered within --timeout %s", addr, c.Duration("timeout"))
	case !errors.Is(err, context.Canceled) && speaksOnlyRESP(ctx, c.Machine, addr):
		return fmt.Errorf("%s is for Redis clients: set --admin-addr to the address of the admin API, which is the server's http-addr (default %s); "+
			"if a balancer serves both at this address, no metadata node is ready behind it: %w", addr, config.DefaultOf("admin-addr"), err)
	}
	return err
}

// isConnectionError reports whether err comes from a connection to the admin API, and not from the command itself or another server.
func isConnectionError(err error) bool {
	if _, ok := errors.AsType[*url.Error](err); ok {
		return true
	}
	_, other := errors.AsType[*net.OpError](err)
	return !other && errors.Is(err, context.DeadlineExceeded)
}

// ConnectionRefused dials addr, and returns an error if nothing listens there.
func ConnectionRefused(ctx context.Context, m machine.Machine, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, probeWait)
	defer cancel()
	conn, err := m.Dial(ctx, "tcp", addr)
	if err == nil {
		return conn.Close()
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		return &url.Error{Op: "dial", URL: addr, Err: err}
	}
	return nil
}

// speaksOnlyRESP reports whether a server answers a PING as Redis does, and rejects an HTTP request. A slow answer is no rejection.
func speaksOnlyRESP(ctx context.Context, m machine.Machine, addr string) bool {
	line, err := firstLine(ctx, m, addr, "PING\r\n")
	if err != nil || !strings.ContainsAny(line[:1], "+-") {
		return false
	}
	line, err = firstLine(ctx, m, addr, "GET /healthz HTTP/1.1\r\nHost: "+addr+"\r\n\r\n")
	return !strings.HasPrefix(line, "HTTP/") && !os.IsTimeout(err)
}

// firstLine sends a request on a new connection, and returns the first line of the answer.
func firstLine(ctx context.Context, m machine.Machine, addr, request string) (string, error) {
	conn, err := m.Dial(ctx, "tcp", addr)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return "", err
	}
	if _, err := conn.Write([]byte(request)); err != nil {
		return "", err
	}
	return bufio.NewReader(conn).ReadString('\n')
}
