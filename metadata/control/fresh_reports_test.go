package control

import (
	"context"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// A live node reports every second, and each report takes a moment to arrive. For a node that has stopped, its last
// report is returned.
func TestReportsNow(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const onTheWay = 30 * time.Millisecond
		began := time.Now()
		time.Sleep(10*time.Second + 15*time.Millisecond) // a report is on its way
		written := uint64(time.Since(began))
		reports, err := freshReports(t.Context(), func(context.Context) ([]Report, error) {
			age := (time.Since(began) - onTheWay) % time.Second
			gathered := uint64(time.Since(began) - age - onTheWay)
			gone := time.Since(began) - 9*time.Second
			return []Report{
				{&atollpb.NodeReport{NodeId: "a", AppliedIndex: gathered}, age, true},
				{&atollpb.NodeReport{NodeId: "gone", AppliedIndex: 1}, gone, gone <= LiveMax},
				{&atollpb.NodeReport{NodeId: "standby"}, gone, gone < time.Minute},
			}, nil
		}, func(node string) bool { return node != "standby" })
		if err != nil || len(reports) != 3 {
			t.Fatal(reports, err)
		}
		if reports[0].AppliedIndex < written {
			t.Errorf("the node told what it had %v before the call", time.Duration(written-reports[0].AppliedIndex))
		}
		if reports[1].Live || time.Since(began) > 14*time.Second {
			t.Errorf("it took until %v, and a node that has ended is live: %t", time.Since(began), reports[1].Live)
		}
	})
}
