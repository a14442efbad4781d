//go:build !linux

package machine

import (
	"errors"
	"time"
)

// Event says that a socket can be read.
type Event struct {
	key    int32
	hungUp bool
}

// NewEvent returns an event of a simulated Poller.
func NewEvent(key int32, hungUp bool) Event { return Event{key: key, hungUp: hungUp} }

// Key returns the key that the socket was added with, or WakeKey.
func (e *Event) Key() int32 { return e.key }

// HungUp reports whether the peer has closed its sending side, or the connection has ended.
func (e *Event) HungUp() bool { return e.hungUp }

func (realSockets) NewPoller(Trigger) (Poller, error) { return nil, errors.ErrUnsupported }

// This platform can't tell the state of a peer, so it assumes that the peer is there and keeps sending.

func (realSockets) PeerClosed(int) bool { return false }

func (realSockets) HasUnreadInput(int) bool { return true }

func (realSockets) PeerUnresponsive(int, time.Duration) bool { return false }
