package route

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// WriteSubscriberReport writes the only reply of a routed session that was opened with a SubscriberQuery.
func WriteSubscriberReport(out *family.Reply, report *atollpb.SubscriberReport) {
	out.Bulk(marshal(report))
}

// ReadSubscriberReport reads that reply, and closes the stream. It calls charge with the size of its buffer, in bytes.
func ReadSubscriberReport(ctx context.Context, stream *multiplex.Stream, timeout time.Duration, charge func(bytes int)) (*atollpb.SubscriberReport, error) {
	defer func() { _ = stream.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = stream.Close() })
	defer stop()
	_ = stream.SetReadDeadline(time.Now().Add(timeout))
	in := bufio.NewReaderSize(stream, bufferBytesMin)
	line, err := in.ReadSlice('\n')
	if err != nil {
		return nil, fmt.Errorf("read subscriber report: %w", err)
	}
	header, size := respclient.Next(line)
	if header.Kind != '$' || size != 0 {
		return nil, errMalformed
	}
	charge(header.N)
	encoded := make([]byte, header.N)
	if _, err := io.ReadFull(in, encoded); err != nil {
		return nil, fmt.Errorf("read subscriber report: %w", err)
	}
	report := new(atollpb.SubscriberReport)
	return report, proto.Unmarshal(encoded, report)
}

// CancelWhen returns a context that is canceled once condition returns true. Another goroutine calls condition after each interval,
// until stop has returned.
func CancelWhen(condition func() bool, interval time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var polling sync.WaitGroup
	polling.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case <-time.After(interval):
				if condition() {
					cancel()
				}
			}
		}
	})
	return ctx, func() {
		cancel()
		polling.Wait()
	}
}
