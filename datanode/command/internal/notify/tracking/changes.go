package tracking

import "github.com/atolldb/atoll/datanode/store"

// Changes lists the keys that a command or a log entry has changed, in order. A batch reuses one for all its commands.
type Changes struct {
	// Report is set only for a forwarded command of a tracking client.
	Report *Report

	of       *Namespace
	listener store.Listener // The method add, which is allocated only once.
	names    []byte
	list     []keyChange
	held     heldChanges
	all      bool   // Any key may have changed.
	index    uint64 // The log entry that a replica is applying; 0 for the changes of a local batch.
}

type keyChange struct {
	end  int // The offset in Changes.names at which the key's name ends.
	what store.Change
}

// add records a changed key. It is a store.Listener.
func (c *Changes) add(key []byte, what store.Change) {
	if what == store.Everything {
		c.all = true
		return
	}
	if n := len(c.list); n > 0 && c.list[n-1].what == what && string(c.at(n-1)) == string(key) {
		return // One change of a collection can write many rows, each of which reports the key.
	}
	c.names = append(c.names, key...)
	c.list = append(c.list, keyChange{len(c.names), what})
}

func (c *Changes) at(i int) []byte {
	from := 0
	if i > 0 {
		from = c.list[i-1].end
	}
	return c.names[from:c.list[i].end]
}

// reset empties the list, and frees the buffers if they have grown large.
func (c *Changes) reset() {
	if cap(c.names) > changesRetainBytes || cap(c.list) > changesRetainBytes/16 {
		c.names, c.list = nil, nil
	}
	c.names, c.list, c.all = c.names[:0], c.list[:0], false
}

// changesRetainBytes is the largest buffer of changed keys that is kept for the next command, in bytes.
const changesRetainBytes = 64 << 10

// Bytes returns the memory of the buffer of keys.
func (c *Changes) Bytes() int { return cap(c.names) + cap(c.held.names) }

// Listen makes a batch's transaction in ns report the keys that it changes, if a client of the namespace has tracking on,
// either on this node or on the replica that forwarded the command. mayEnable says that the batch itself may turn tracking on.
// If Listen returns true, the batch must call EndCommand after each command. The caller holds the batch's locks.
func (c *Changes) Listen(ns *Namespace, tx *store.Tx, mayEnable bool) bool {
	if c.Report != nil {
		c.Report.reset()
	} else if ns.sessions.Load() == 0 && !mayEnable {
		return false
	}
	if c.listener == nil {
		c.listener = c.add
	}
	c.reset() // A call that panicked may have left keys behind, even of another namespace.
	c.held.reset()
	c.of = ns
	tx.SetListener(c.listener)
	return true
}

// Command describes a call that has ended.
type Command struct {
	Args [][]byte
	// Read has the positions in Args of the keys whose values a client may cache. It is needed only if WantsReads is true.
	Read     []int
	Writes   bool
	Scripted bool // A script has called the command.
	Served   bool // It is a blocked client's command, executed in the batch that has written its key.
	MayHold  bool // The client neither tracks keys nor receives invalidations, so those of its writes may wait for SendHeld.
	// Applied is the store's last applied log entry. It is needed only if there is a Report.
	Applied uint64
}

// WantsReads reports whether EndCommand needs the keys that the client's command has read.
func (c *Changes) WantsReads(client *Client) bool {
	return c.Report != nil || client.Mode().TracksRead(client.Caching)
}

// EndCommand sends invalidations for the keys that a client's command has changed or found expired, and records the keys
// that the command has read.
func (c *Changes) EndCommand(client *Client, cmd *Command) {
	if c.Report != nil {
		c.Report.record(c, cmd)
	}
	onlyWrites := cmd.Writes || len(c.list) == 0 // A read lists the keys that it has found expired.
	if cmd.MayHold && c.Report == nil && onlyWrites && c.tryHold() {
		c.reset()
		return
	}
	c.SendHeld()
	t := client.tracker.Load()
	if (len(c.list) > 0 || c.all) && c.of.ClientCount() > 0 {
		if cmd.Writes {
			c.of.invalidateChanges(c, client)
		} else {
			c.of.invalidateExpired(c)
			if !cmd.Served && !cmd.Scripted && t != nil {
				client.expiredPushes = client.pushes.Len()
			}
		}
	}
	if client.Mode().TracksRead(client.Caching) {
		for _, at := range cmd.Read {
			t.trackKey(cmd.Args[at], c.foundExpired(cmd.Args[at]))
		}
	}
	c.reset()
}

// foundExpired reports whether the command found key expired.
func (c *Changes) foundExpired(key []byte) bool {
	for i := range c.list {
		if c.list[i].what == store.Ended && string(c.at(i)) == string(key) {
			return true
		}
	}
	return false
}
