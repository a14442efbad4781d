package resp

import (
	"context"
	"os"
	"runtime"
	"time"
)

// processorsEvery is how often the number of processors is looked at.
const processorsEvery = 10 * time.Second

// reserveProcessor sees to it that Go uses a processor more than there are loops, and reports whether it had to. A loop that waits keeps
// one for up to 20 ms, and all else needs one that no loop has.
func reserveProcessor(loops int) (raised bool) {
	if raised = runtime.GOMAXPROCS(0) <= loops; raised {
		runtime.GOMAXPROCS(loops + 1)
	}
	return raised
}

// followProcessors goes on following the limit of the container and the machine's processors, which Go ends once anybody sets their number, and
// leaves one to all else also where that limit sinks. A number that the environment gives stays.
func (s *Server) followProcessors(ctx context.Context) {
	tick := time.NewTicker(processorsEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s.adaptProcessors()
		}
	}
}

func (s *Server) adaptProcessors() {
	loops := s.loops.Load()
	if loops == nil || len(*loops) == 0 {
		return
	}
	if s.raised.Load() && os.Getenv("GOMAXPROCS") == "" {
		runtime.SetDefaultGOMAXPROCS() // which has Go follow again
	}
	s.raised.Store(reserveProcessor(len(*loops)))
}
