package released

import (
	"context"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// mustRun is like MustCLI for a command that may print warnings or its progress.
func mustRun(p *cluster.Process, args ...string) string {
	p.T.Helper()
	stdout, stderr, err := p.CLI(args...)
	if err != nil {
		p.T.Fatalf("atoll %s: %v\n%s%s", strings.Join(args, " "), err, stdout, stderr)
	}
	return stdout
}

// runUntilAccepted repeats a command that is refused until the nodes are ready for it.
func runUntilAccepted(p *cluster.Process, command string) {
	p.T.Helper()
	p.RetryUntil("accepting "+command, func(context.Context) error {
		if _, stderr, err := p.CLI(strings.Fields(command)...); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
}

// createNamespace creates a namespace whose token is secretOf(name).
func createNamespace(p *cluster.Process, name string) {
	p.T.Helper()
	mustRun(p, "ns", "create", name, "--secret", secretOf(name))
}

// mustDo sends a Redis command to a namespace until it succeeds.
func mustDo(p *cluster.Process, namespace string, args ...any) {
	p.T.Helper()
	p.RetryUntil(fmt.Sprint("executing ", args[0]), func(ctx context.Context) error {
		_, err := p.Do(ctx, secretOf(namespace), args...)
		return err
	})
}

// awaitValue waits until a node has a string.
func awaitValue(p *cluster.Process, namespace, key, want string) {
	p.T.Helper()
	p.RetryUntil(fmt.Sprintf("serving %s = %s", key, want), func(ctx context.Context) error {
		got, err := p.Do(ctx, secretOf(namespace), "GET", key)
		if err == nil && got != want {
			return fmt.Errorf("it has %v", got)
		}
		return err
	})
}
