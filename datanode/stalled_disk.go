package datanode

import (
	"context"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/host/stall"
)

// watchDisk tells the member how long the disk takes to answer, until ctx ends. When the member stops serving for that reason, it closes
// the clients' connections: their commands may never end, and their tokens may have been revoked.
func (n *Node) watchDisk(ctx context.Context) {
	var detector stall.Detector
	var probes sync.WaitGroup
	defer probes.Wait()
	probes.Go(func() { detector.ProbeDisk(ctx, n.cfg.Machine, n.cfg.Dir) })
	probes.Go(func() {
		detector.RunProbe(ctx, func() {
			if s := n.member.Store(); s != nil {
				s.Log().WaitForDisk()
			}
		})
	})
	detector.Run(ctx, func(longest time.Duration) {
		if stopped := n.member.RecordDiskWait(longest); stopped {
			n.server.CloseClients()
		}
	})
}
