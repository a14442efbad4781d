package shardrefusal

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestTallyIsBounded(t *testing.T) {
	var tally Tally
	var clock Clock
	long := strings.Repeat("\x1b\xff", 1000)
	for i := range 1000 {
		tally.Add(&clock, Request{Command: "FCALL", Function: fmt.Sprint(i, long)}, Client{Name: fmt.Sprint(i, long)})
	}
	for i := range 1000 {
		tally.Add(&clock, Request{Command: fmt.Sprint("COMMAND", i/2)}, Client{Addr: fmt.Sprint("[::1]:", i)})
	}
	list, total := tally.List(&clock)
	if total != 2000 || len(list) != requestsMax {
		t.Fatalf("%d requests of %d kinds", total, len(list))
	}
	if rest := list[detailedMax]; rest.Command != "FCALL" || rest.Count != 1000-detailedMax || len(rest.Clients) != clientsMax {
		t.Errorf("the further functions: %+v", rest)
	}
	if pool := list[detailedMax+1].Clients[0]; pool.Host != "[::1]" || pool.Count != 2 {
		t.Errorf("two connections of one host: %+v", pool)
	}
	for _, text := range []string{list[0].Command, list[0].Clients[0].Name} {
		if len(text) > 5*textBytesMax || strings.Contains(text, "\x1b") || strings.Contains(text, "\xff") {
			t.Errorf("not cut and escaped: %q", text)
		}
	}
	clock.Advance(2*period, 0)
	if list, total := tally.List(&clock); len(list) != 0 || total != 0 {
		t.Errorf("two periods later: %d requests of %d kinds", total, len(list))
	}
}

func TestClock(t *testing.T) {
	var clock Clock
	clock.Advance(0, 7)
	for _, step := range []struct {
		epoch                uint64
		age, window, watched int // In minutes.
	}{{7, 10, 10, 10}, {7, 130, 70, 70}, {9, 140, 80, 0}, {9, 145, 85, 5}, {9, 300, 60, 60}} {
		clock.Advance(time.Duration(step.age)*time.Minute, step.epoch)
		if int(clock.Window().Minutes()) != step.window || int(clock.Watched().Minutes()) != step.watched {
			t.Errorf("%+v: the window is %v, of which %v are watched", step, clock.Window(), clock.Watched())
		}
	}
}

// A job queue with one shard calls Add for most of its requests, often from more hosts than a Tally lists.
func TestTallyOfManyClientsDoesNotAllocate(t *testing.T) {
	var tally Tally
	var clock Clock
	request := Request{Command: "BRPOP", Reason: CrossSlot}
	var clients []Client
	for i := range 4 * clientsMax {
		clients = append(clients, Client{Addr: fmt.Sprintf("app%d:1", i), TokenID: "token", Name: "worker", Library: "redis-rb"})
	}
	allocations := testing.AllocsPerRun(100, func() {
		for _, client := range clients {
			tally.Add(&clock, request, client)
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations for %d requests", allocations, len(clients))
	}
	clock.Advance(time.Second, 0)
	tally.Add(&clock, request, Client{Addr: "newest:1"})
	if got := tally.Latest(&clock, time.Now())[0].Client; got != "newest" {
		t.Errorf("the latest client is %q", got)
	}
}
