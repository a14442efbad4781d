package datanode

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/replog"
)

// The estimates of bytes and time are exact while there are few samples, and the time is within a factor of two later
// on.
func TestLagEstimator(t *testing.T) {
	var e lagEstimator
	begin := time.Now()
	at := func(second int) time.Time { return begin.Add(time.Duration(second) * time.Second) }
	if got := e.followerLags(at(0), []replication.FollowerStatus{{NodeID: "a"}}); got != nil {
		t.Errorf("before anything is known: %v", got)
	}
	for i := range 10 {
		e.record(at(i), replog.State{Last: uint64(10 * i), EndOffset: uint64(1000 * i)})
	}
	e.record(at(20), replog.State{Last: 90, EndOffset: 9000})
	for _, tt := range []struct {
		written, bytes uint64
		age            time.Duration
	}{{90, 0, 0}, {100, 0, 0}, {85, 1000, 11 * time.Second}, {60, 3000, 13 * time.Second}, {0, 9000, 19 * time.Second}} {
		if bytes, age := e.estimateLag(at(20), tt.written); bytes != tt.bytes || age != tt.age {
			t.Errorf("up to %d: %d bytes, %v", tt.written, bytes, age)
		}
	}
	for i := range 10 * samplesMax {
		e.record(at(i), replog.State{Last: uint64(100 + i), EndOffset: uint64(100 * i)})
	}
	now := at(10*samplesMax - 1)
	for _, late := range []uint64{1, 100, 9000} {
		bytes, age := e.estimateLag(now, uint64(100+10*samplesMax-1)-late)
		if exact := time.Duration(late-1) * time.Second; age > exact || age < exact/2 || bytes < 100*late || bytes > 400*late {
			t.Errorf("%d entries are %d bytes, and %v", late, bytes, age)
		}
	}
	if e.record(now, replog.State{Last: 5}); len(e.samples) != 1 {
		t.Error("a log that was cut goes on with its old samples")
	}
}
