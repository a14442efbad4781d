package replication

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

func TestPacing(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*pacing, *sender)
		want   time.Duration
	}{
		"busy":             {func(*pacing, *sender) {}, chunkInterval},
		"acknowledged":     {func(_ *pacing, f *sender) { f.follower.ack.WrittenIndex++ }, 0},
		"slow writer":      {func(*pacing, *sender) { time.Sleep(chunkInterval) }, 0},
		"WAIT":             {func(_ *pacing, f *sender) { notify(f.follower.barriers.queued) }, 0},
		"a reply waits":    {func(p *pacing, _ *sender) { p.noteAwaited() }, 0},
		"forwarded writes": {func(p *pacing, _ *sender) { p.forwarding.Add(1) }, 0},
		"no more waits": {func(p *pacing, f *sender) {
			p.noteAwaited()
			time.Sleep(unpacedFor)
			f.sentAt = time.Now()
		}, chunkInterval},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			var p pacing
			f := &sender{follower: new(followerState), next: 2, sentAt: time.Now()}
			f.follower.barriers.queued = make(chan struct{}, 1)
			tt.change(&p, f)
			began := time.Now()
			p.collectEntries(t.Context(), f)
			if waited := time.Since(began); waited != tt.want {
				t.Errorf("%s: waited for %v, want %v", name, waited, tt.want)
			}
		})
	}
}
