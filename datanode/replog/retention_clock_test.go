package replog

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

func TestSegmentsSurviveAClockJump(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var ahead time.Duration
		now := func() time.Time { return time.Now().Add(ahead) }
		o := Options{FS: vfs.NewMem(), Dir: "log", SegmentBytes: 1000, RetainBytes: 1 << 20, RetainAge: time.Hour, Now: now, Retention: retention.NewClock(now)}
		if err := o.FS.MkdirAll(o.Dir, 0o755); err != nil {
			t.Fatal(err)
		}
		l, err := Create(o, Start{})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		const entries = 10
		for i := range uint64(entries) {
			record := append(AppendHeader(nil, &Entry{Kind: KindData, Epoch: 1, Index: i + 1}), make([]byte, 400)...)
			if err := errors.Join(l.Append(record), l.Sync()); err != nil {
				t.Fatal(err)
			}
		}
		ahead = 48 * time.Hour
		if l.HasDroppableSegment(entries) {
			t.Error("a segment has expired with the jump")
		}
		time.Sleep(o.RetainAge)
		if !l.HasDroppableSegment(entries) {
			t.Error("no segment expires after the jump")
		}
	})
}
