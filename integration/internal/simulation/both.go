package simulation

import (
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// RunBoth runs body in simulation. The long tier then also runs it with real processes.
func RunBoth(t *testing.T, body func(*testing.T)) {
	t.Run("simulation", func(t *testing.T) { Run(t, body) })
	t.Run("real processes", func(t *testing.T) {
		sizetest.LongOnly(t)
		body(t)
	})
}
