package resp

import (
	"context"
	"os"
	"runtime"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

// processorsEvery is the interval at which GOMAXPROCS is adjusted.
const processorsEvery = 10 * time.Second

// reserveProcessor raises GOMAXPROCS to one more than the number of event loops if necessary, and reports whether it
// did. A loop that blocks in epoll_wait can keep its P (Go scheduler processor) for up to 20 ms, so the other
// goroutines need a spare P.
func reserveProcessor(loops int) (raised bool) {
	if raised = runtime.GOMAXPROCS(0) <= loops; raised {
		runtime.GOMAXPROCS(loops + 1)
	}
	return raised
}

// trackCPULimit keeps GOMAXPROCS in line with the container's CPU limit and the machine's processors. The Go runtime
// stops adjusting GOMAXPROCS once a program has set it. If the limit drops, GOMAXPROCS still stays above the number of
// event loops. A value from the GOMAXPROCS environment variable is never replaced by Go's default.
func (s *Server) trackCPULimit(ctx context.Context) {
	for range retry.Ticks(ctx, processorsEvery) {
		s.adjustGOMAXPROCS()
	}
}

func (s *Server) adjustGOMAXPROCS() {
	loops := s.loops.Load()
	if loops == nil || len(*loops) == 0 {
		return
	}
	if s.raised.Load() && os.Getenv("GOMAXPROCS") == "" {
		runtime.SetDefaultGOMAXPROCS() // This turns Go's automatic adjustment back on.
	}
	s.raised.Store(reserveProcessor(len(*loops)))
}
