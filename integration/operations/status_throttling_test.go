package operations

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestThrottlingIsNoProblem exceeds each limit on a rate, and then a quota of the same namespace.
func TestThrottlingIsNoProblem(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		s.AwaitHealthy()
		var token string
		for _, limit := range []string{"in_bytes_per_second=1KiB", "out_bytes_per_second=1KiB", "commands_per_second=2"} {
			name, _, _ := strings.Cut(limit, "_")
			token = s.CreateNamespace(name)
			s.MustCLI("ns", "update", name, "--limit", limit, "--limit", "keys=2")
			s.RetryUntil("reporting the throttling", func(ctx context.Context) error {
				for range 5 {
					s.Reply(token, "GETSET k "+strings.Repeat("v", 600))
				}
				n, err := s.Admin().Namespace(ctx, name)
				if err == nil && (n.Usage == nil || n.Usage.LimitedAt == nil) {
					return errors.New("nothing was limited")
				}
				return err
			})
			s.MustCLI("status", "--check")
		}
		s.RetryUntil("refusing more keys", func(context.Context) error {
			if reply := s.Reply(token, "MSET a 1 b 2"); !strings.Contains(reply, "LIMIT keys") {
				return errors.New(reply)
			}
			return nil
		})
		s.AwaitStatusProblem(`namespace_at_limit \(warning\) namespace commands: a hard limit refused`)
	})
}
