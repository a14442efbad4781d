package command_test

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/tidwall/redcon"
)

// BenchmarkTrackedGet measures GETs in pipelines of 16, without a socket, on three connections: one without tracking, one that tracks and
// has read the keys before, and one that reads them for the first time. They are interleaved and their medians are compared, so that a busy
// machine affects all alike. The metrics "again" and "first" are the last two connections' speeds relative to the first.
func BenchmarkTrackedGet(b *testing.B) {
	const keys, pipeline = 4096, 16
	node := commandtest.New(b)
	writer := node.Session(b, commandtest.AWriteSecret)
	names := make([][]byte, keys)
	for i := range names {
		names[i] = []byte("key:" + strconv.Itoa(i))
		node.Do(b, writer, "SET", string(names[i]), "value")
	}
	open := func(tracks bool) *command.Session {
		s := node.Session(b, commandtest.AReadSecret)
		node.Do(b, s, "HELLO", "3")
		if tracks {
			node.Do(b, s, "CLIENT", "TRACKING", "ON")
		}
		return s
	}
	sessions := [...]*command.Session{open(false), open(true), open(true)}
	var took [len(sessions)][]time.Duration
	cmds := make([]redcon.Command, pipeline)
	n := 0
	for b.Loop() {
		if n%keys == 0 {
			node.Registry.Remove(sessions[2])
			sessions[2] = open(true)
		}
		for i := range cmds {
			cmds[i] = redcon.Command{Args: [][]byte{[]byte("GET"), names[(n+i)%keys]}}
		}
		for i := range sessions {
			way := (n/pipeline + i) % len(sessions) // rotates which session touches the rows first
			s := sessions[way]
			began := time.Now()
			s.Out.Reset(1 << 20)
			if err := node.Executor.Execute(b.Context(), s, cmds, func() error { return nil }); err != nil {
				b.Fatal(err)
			}
			if n >= keys { // the warm-up is over
				took[way] = append(took[way], time.Since(began))
			}
		}
		n += pipeline
	}
	if len(took[0]) == 0 {
		return
	}
	var median [len(sessions)]float64
	for i, list := range took {
		slices.Sort(list)
		median[i] = float64(list[len(list)/2])
	}
	b.ReportMetric(median[0]/pipeline, "ns/GET")
	b.ReportMetric(median[0]/median[1], "again")
	b.ReportMetric(median[0]/median[2], "first")
}
