package push

import (
	"bytes"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

// newNode returns a node whose client-memory setting is memory.
func newNode(memory int64, clock func() time.Time) *Node {
	n, setting := new(Node), new(atomic.Int64)
	setting.Store(memory)
	n.Init(setting, clock)
	return n
}

// queue returns a queue that is ready for Take.
func queue(account *Account) *Queue {
	p := newQueue(account, nil)
	p.ResumeDelivery()
	return p
}

func (p *Queue) addBytes(b []byte, limit int) bool {
	m := NewMessage(p.account.Load(), b)
	defer m.Release()
	return p.add(m, limit)
}

// TestAllQueuesAreBounded: the queues of many sessions that don't read are bounded in total. Sessions of another namespace that do read
// aren't disconnected because of them. However a queue ends, its bytes are released.
func TestAllQueuesAreBounded(t *testing.T) {
	const bound, sessions = 64 << 20, 64
	whole := newNode(bound, time.Now)
	hog, other := &Account{node: whole}, &Account{node: whole}
	text := bytes.Repeat([]byte("x"), 100<<10)
	stuck, good := make([]*Queue, sessions), queue(other)
	cut := 0
	for i := range stuck {
		stuck[i] = queue(hog)
		for range 10 {
			stuck[i].addBytes(text, HardBytesMax)
		}
		if stuck[i].overflow {
			cut++
		}
	}
	if held := whole.bytes.Load(); held > 2*bound/memoryShare || cut < sessions/2 || cut == sessions {
		t.Errorf("%d of %d sessions were cut, and %d bytes wait", cut, sessions, held)
	}
	for range 20 {
		if !good.addBytes(text, HardBytesMax) {
			t.Fatal("one of another namespace was cut")
		}
		if got := good.Take(); !bytes.Equal(got, text) {
			t.Fatalf("took %d bytes", len(got))
		}
	}
	if stuck[sessions-1].addBytes(nil, HardBytesMax) {
		t.Error("one that was cut goes on")
	}
	for i, p := range append(stuck, good) {
		if i%2 == 0 {
			p.Take()
		}
		if i%3 == 0 {
			p.discardAll()
		}
		if i%5 == 0 {
			p.drainAndPause(family.NewReply(0), math.MaxInt)
		}
		if overflow := p.Close(); overflow != p.overflow || p.Wait() || p.Take() != nil || p.Bytes() != 0 {
			t.Errorf("session %d: overflow is %v, and %d bytes wait", i, overflow, p.Bytes())
		}
	}
	for _, a := range []*Account{hog, other} {
		if a.bytes.Load() != 0 || a.QueueCount() != 0 {
			t.Errorf("%d bytes and %d queues stay counted in an account", a.bytes.Load(), a.QueueCount())
		}
	}
	if whole.Bytes() != 0 || whole.queues.Load() != 0 || len(whole.holders) != 0 {
		t.Errorf("%d bytes, %d queues and %d accounts stay counted", whole.Bytes(), whole.queues.Load(), len(whole.holders))
	}
}

// TestOneQueueIsBounded: a session's queue has a hard limit of 32 MiB, and may exceed the soft limit of 8 MiB for a minute.
func TestOneQueueIsBounded(t *testing.T) {
	now := time.Now()
	clock := func() time.Time { return now }
	account := &Account{node: newNode(1<<40, clock)}
	text := make([]byte, 1<<20)
	p := queue(account)
	n := 0
	for p.addBytes(text, HardBytesMax) {
		n++
	}
	if n != 31 { // not 32, because each message has some overhead
		t.Errorf("%d MiB may wait", n)
	}
	for _, slow := range []bool{true, false} {
		p = queue(account)
		for range 9 {
			p.addBytes(text, HardBytesMax)
		}
		if now = now.Add(softTimeMax); p.overSoftLimitTooLong(now) {
			t.Error("cut after a minute")
		}
		if !slow {
			p.Take()
			p.Take()
			p.addBytes(text, HardBytesMax)
			p.addBytes(text, HardBytesMax)
		}
		if now = now.Add(time.Second); p.overSoftLimitTooLong(now) != slow || p.addBytes(text, HardBytesMax) == slow {
			t.Errorf("slow is %v: cut after more than a minute is %v", slow, p.overflow)
		}
	}
}

// TestQueuesKeepTheirOrder: messages come out in the order in which they were added, however they are taken, and small ones are coalesced.
func TestQueuesKeepTheirOrder(t *testing.T) {
	p := queue(&Account{node: newNode(1<<30, time.Now)})
	var want, got []byte
	out, pieces := family.NewReply(0), 0
	for i := range 5000 {
		text := bytes.Repeat([]byte{byte(i), byte(i >> 8)}, 1+i%50)
		if i%100 == 0 {
			text = bytes.Repeat(text, 10_000)
		}
		want = append(want, text...)
		p.addBytes(text, HardBytesMax)
		switch {
		case i%37 == 0:
			got = append(got, p.Take()...)
			pieces++
		case i%501 == 0:
			p.drainAndPause(out, math.MaxInt)
			if p.Take() != nil {
				t.Fatal("taken while it is held")
			}
			got = append(got, out.Bytes()...)
			out.Reset(0)
			p.ResumeDelivery()
		}
	}
	for b := p.Take(); b != nil; b = p.Take() {
		got = append(got, b...)
		pieces++
	}
	if !bytes.Equal(got, want) {
		t.Errorf("took %d bytes that aren't the %d that were added", len(got), len(want))
	}
	if pieces > 1000 {
		t.Errorf("5,000 messages were %d pieces", pieces)
	}
}

func TestLargestAccountYieldsWithoutNewMessages(t *testing.T) {
	node := newNode(memoryShare<<20, time.Now)
	large, small := queue(&Account{node: node}), queue(&Account{node: node})
	large.addBytes(make([]byte, 900<<10), HardBytesMax)
	if large.discardIfOverShare() {
		t.Error("a queue has yielded although the node has room")
	}
	small.addBytes(make([]byte, 600<<10), HardBytesMax)
	if small.discardIfOverShare() || !large.discardIfOverShare() || node.Bytes() != small.Bytes() {
		t.Errorf("the queues hold %d and %d bytes", large.Bytes(), small.Bytes())
	}
}
