package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
)

// countValues says each few seconds how many values are written, while there are more of them.
func (p *program) countValues(ctx context.Context, values *atomic.Int64) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var counting sync.WaitGroup
	counting.Go(func() {
		tick := time.NewTicker(importTells)
		defer tick.Stop()
		for last := int64(0); ; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if now := values.Load(); now != last {
				fmt.Fprintf(p.stderr, "%d values are written\n", now)
				last = now
			}
		}
	})
	return func() {
		cancel()
		counting.Wait()
	}
}

// imported says how an import has ended.
func (p *program) imported(ctx context.Context, err error, targets []*importer.Target) error {
	var keys int64
	for _, t := range targets {
		keys += t.Done.Keys
	}
	if keys > 0 || err == nil {
		fmt.Fprintf(p.stdout, "%d values were written.\n", keys)
	}
	switch {
	case err == nil:
		fmt.Fprintln(p.stdout, "Nothing is missing, and the namespaces take writes: point the application here.")
	case ctx.Err() != nil:
		fmt.Fprintln(p.stdout, "The import is not finished: the same command goes on, with --finish up to its end.")
		return nil
	}
	return err
}
