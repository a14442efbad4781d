package scan

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
)

// A broken connection or a migrating slot, before or after the final pass, only delays the end of the import.
func TestFinalPassOutlastsLayoutErrors(t *testing.T) {
	t.Parallel()
	replies, now := []error{io.EOF, importer.ErrSlotsMigrating, nil, importer.ErrSlotsMigrating, nil, io.EOF, nil}, time.Now()
	s := &Source{
		Finish: true, Log: slog.New(slog.DiscardHandler), hosts: []string{},
		Now: func() time.Time { now = now.Add(time.Minute); return now },
		Primaries: func(context.Context) (_ []importer.Address, err error) {
			err, replies = replies[0], replies[1:]
			return nil, err
		},
	}
	if err := s.followChanges(t.Context()); err != nil || len(replies) > 0 {
		t.Errorf("the import ends with %v, %d checks too early", err, len(replies))
	}
}
