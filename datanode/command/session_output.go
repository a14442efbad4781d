package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
)

// outputState controls how the replies in Session.Out reach the client.
type outputState struct {
	mode     replyMode
	bytesMax int          // The most that Out may hold; 0 is unlimited.
	flush    func() error // Sends the buffered replies. Execute sets it.
	// flushed is the length of Out after the last flush in this pipeline. It is 0 unless flush keeps the bytes.
	flushed    int
	overflowed bool // A reply was too large, and that has not been logged yet.
}

// replyMode is CLIENT REPLY's.
type replyMode uint8

const (
	replyOn replyMode = iota
	replyOff
	replySkip     // nothing for the next command
	replySkipping // nothing for this one
)

// Silenced reports whether CLIENT REPLY keeps what would be answered now from the peer.
func (s *Session) Silenced() bool { return s.output.mode != replyOn }

// applyReplyMode drops what was written since start as CLIENT REPLY asks.
func (e *Executor) applyReplyMode(s *Session, start int) {
	switch s.output.mode {
	case replyOff:
		s.Out.Truncate(start)
	case replySkipping:
		s.Out.Truncate(start)
		s.output.mode = replyOn
	case replySkip:
		s.Out.Truncate(start)
		s.output.mode = replySkipping
	}
}

// flushBeforeWait sends the replies that are there before a command waits for others. No lease is held.
func (s *Session) flushBeforeWait() {
	if s.Out.Len() > s.output.flushed && s.output.flush() != nil {
		s.conn.drop = true
	}
	s.output.flushed = s.Out.Len()
}

// refuseReply puts an error in the place of a reply that was too large, which began at at. It is the connection's last one: there may be
// no room for what follows either.
func (s *Session) refuseReply(at int, flags family.Flags) {
	const effects = family.FlagWrite | family.FlagShared | family.FlagAdmin | family.FlagNetwork | family.FlagScript | family.FlagInMulti
	if flags&family.FlagReadOnly != 0 || flags&effects == 0 {
		s.Out.EndWith(at, ErrorText(s.dropReply(at)))
		return
	}
	s.Out.EndWith(at, string(errReplyLost))
	s.conn.closing, s.output.overflowed = true, true
}

// logOverflowed tells of a session whose reply was refused.
func (e *Executor) logOverflowed(s *Session) {
	if s.output.overflowed {
		s.output.overflowed = false
		e.log.Warn("connection ended: a reply is larger than output-max or client-memory have room for", "session", s.ID, "remote_addr", s.Peer.Remote)
	}
}
