package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// probeWait is the timeout for probing an address after a call to it has failed.
const probeWait = time.Second

// ExplainUnreachable replaces a network error by advice for the operator: nothing listens at admin-addr, the call timed
// out, or the address is a Redis port. Other errors are returned unchanged.
func ExplainUnreachable(ctx context.Context, c *config.Config, err error) error {
	if _, answered := errors.AsType[*adminapi.Problem](err); err == nil || answered {
		return err
	}
	addr, maybe := c.AdminHost(), errors.Is(err, adminapi.ErrMaybe)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeWait)
	defer cancel()
	switch {
	case errors.Is(err, syscall.ECONNREFUSED) && !maybe: // ErrMaybe means that the request was sent before the connection broke.
		return fmt.Errorf("nothing answers at %s: start a server there with atoll server, or set --admin-addr to the admin API of a running server", addr)
	case errors.Is(err, context.DeadlineExceeded) && !maybe:
		return fmt.Errorf("%s has not answered within --timeout %s", addr, c.Duration("timeout"))
	case !errors.Is(err, context.Canceled) && speaksRESP(ctx, addr):
		return fmt.Errorf("%s is for Redis clients: set --admin-addr to the address of the admin API, which is the server's http-addr (default %s)", addr, config.DefaultOf("admin-addr"))
	}
	return err
}

// ConnectionRefused dials addr, and returns an error if nothing listens there.
func ConnectionRefused(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, probeWait)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil {
		return conn.Close()
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		return err
	}
	return nil
}

// speaksRESP reports whether a server answers a PING as Redis does.
func speaksRESP(ctx context.Context, addr string) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	if deadline, ok := ctx.Deadline(); ok && conn.SetDeadline(deadline) != nil {
		return false
	}
	if _, err := conn.Write([]byte("PING\r\n")); err != nil {
		return false
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	return err == nil && (strings.HasPrefix(line, "+") || strings.HasPrefix(line, "-"))
}
