package rdbexport

import (
	"errors"
	"time"
)

// An export pauses while more than unsentMax bytes are unsent, and fails if that lasts longer than unsentWait.
const (
	unsentMax    = 1 << 20
	unsentWait   = 30 * time.Second
	pollInterval = 2 * time.Millisecond
)

// ErrSlow means that the client has not read what it was sent.
var ErrSlow = errors.New("the client reads too slowly")

// Client is the connection to which an export is sent.
type Client struct {
	Send    func([]byte) error       // Queues bytes for the client.
	Unsent  func() int64             // Returns how many queued bytes have not left the node yet.
	Limited func(now time.Time) bool // Reports whether the namespace's output rate or execution time is used up. It may block.
	Err     func() error             // Returns an error once the export must end.
	Wrote   func(bytes int)          // Records progress, also while the file is only being measured.
	Clock   func() time.Time
	Sleep   func(time.Duration)
}

// waitUntilWritable blocks until at most unsentMax bytes are unsent and the namespace's limits allow more.
func (c *Client) waitUntilWritable() error {
	for since := c.Clock(); ; c.Sleep(pollInterval) {
		if err := c.Err(); err != nil {
			return err
		}
		now := c.Clock()
		switch late := c.Unsent() > unsentMax; {
		case !late && !c.Limited(now):
			return nil
		case late && now.Sub(since) > unsentWait:
			return ErrSlow
		}
	}
}

// sender is an io.Writer that sends to an export's client, and blocks as long as that needs.
type sender struct{ export *Export }

func (s sender) Write(b []byte) (int, error) {
	e := s.export
	for rest := b; len(rest) > 0 && e.err == nil; {
		part := rest[:min(len(rest), unsentMax)]
		rest = rest[len(part):]
		if e.err = e.Client.Send(part); e.err == nil {
			e.bytes += len(part)
			e.Client.Wrote(len(part))
			e.err = e.Client.waitUntilWritable()
		}
	}
	if e.err != nil {
		return 0, e.err
	}
	return len(b), nil
}

// counter is an io.Writer that only counts bytes. It waits for the namespace's limits too, and fails once the export must end.
type counter struct {
	export *Export
	bytes  int
}

func (c *counter) Write(b []byte) (int, error) {
	c.bytes += len(b)
	c.export.Client.Wrote(len(b))
	if c.export.err == nil {
		c.export.err = c.export.Client.waitUntilWritable()
	}
	return len(b), c.export.err
}
