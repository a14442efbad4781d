package push

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

// countingConn counts how often it was closed.
type countingConn struct{ closed int }

func (c *countingConn) Close()       { c.closed++ }
func (c *countingConn) Closed() bool { return c.closed > 0 }

func TestOverflowDisconnectsOnce(t *testing.T) {
	account, conn := &Account{node: newNode(1<<30, time.Now)}, new(countingConn)
	var c Client
	c.Init(conn)
	c.OpenQueue(account)
	m := NewMessage(account, []byte("+message\r\n"))
	for i, want := range []bool{true, true, false, false} {
		if sent := c.Send(m, 2*m.size()); sent != want || c.Closing() == want {
			t.Errorf("message %d: sent is %v, and closing is %v", i, sent, c.Closing())
		}
	}
	m.Release()
	if conn.closed != 1 || account.node.DisconnectCount() != 1 || account.node.Bytes() != 0 || !c.HasUndelivered() {
		t.Errorf("closed %d times, counted %d times, and %d bytes stay charged", conn.closed, account.node.DisconnectCount(), account.node.Bytes())
	}
}

func TestOpenFromOutside(t *testing.T) {
	account, notified := &Account{node: newNode(1<<30, time.Now)}, 0
	var c Client
	c.SetNotifyFunc(func() { notified++ })
	if c.OpenQueueForRedirect(account) || c.Queue() != nil {
		t.Error("a RESP2 client got a queue")
	}
	c.SetProto(3)
	if !c.OpenQueueForRedirect(account) || notified != 1 || account.QueueCount() != 1 {
		t.Errorf("a RESP3 client was notified %d times, and has %d queues", notified, account.QueueCount())
	}
	c.Close()

	var ended Client
	ended.SetProto(3)
	ended.Close()
	if ended.OpenQueueForRedirect(account); account.QueueCount() != 0 {
		t.Errorf("%d queues of ended connections stay open", account.QueueCount())
	}
}

func TestHoldAfter(t *testing.T) {
	var c Client
	c.OpenQueue(&Account{node: newNode(1<<30, time.Now)})
	c.ResumeDelivery()
	for _, text := range []string{"a", "b", "c"} {
		c.SendBytes([]byte(text))
	}
	out := family.NewReply(0)
	if c.DrainOldestAndPause(out, 2); string(out.Bytes()) != "ab" || c.Len() != 1 || c.Queue().Take() != nil {
		t.Errorf("moved %q, and %d messages are held", out.Bytes(), c.Len())
	}
	if c.ResumeDelivery(); string(c.Queue().Take()) != "c" {
		t.Error("the last message is missing after Release")
	}
}
