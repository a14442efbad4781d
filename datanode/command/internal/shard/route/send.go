package route

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/tenant"
)

// send begins an attempt. Afterwards each part has a link, an error, or neither if it waits for the next attempt.
func (o *round) send() {
	o.attempts++
	o.unreachable = nil
	for rest := o.parts; len(rest) > 0; {
		parts := rest[:rest[0].call.pending]
		rest = rest[len(parts):]
		if !o.connect(parts) && len(parts) > 1 {
			break // Later requests would overtake this one in the groups that are reachable.
		}
		for i := range parts {
			if p := &parts[i]; p.link != nil {
				o.write(p)
			}
		}
	}
	for _, l := range o.used {
		l.endWriting()
	}
}

// connect gives the parts of one call their links or errors. It returns false if they must wait for the next attempt.
func (o *round) connect(parts []part) bool {
	var failure error
	for i := range parts {
		p := &parts[i]
		if p.err != nil || o.stopped != nil {
			p.err = cmp.Or(p.err, o.stopped)
			continue
		}
		err := o.unreachable[p.group]
		if err == nil {
			if p.link, err = o.linkFor(p); err == nil {
				continue
			}
		}
		if o.unreachable == nil {
			o.unreachable = make(map[uint32]error)
		}
		o.unreachable[p.group] = err
		bestEffort := p.call.Rule != nil && p.call.Rule.bestEffort
		if !isFinal(err) && (o.expired || bestEffort) {
			err = Unavailable(p.group)
		}
		if bestEffort {
			p.err = err
		} else if !isFinal(failure) {
			failure = err
		}
	}
	if failure == nil {
		return true
	}
	for i := range parts {
		if parts[i].link = nil; isFinal(failure) {
			parts[i].err = failure
		}
	}
	return isFinal(failure)
}

func isFinal(err error) bool {
	_, ok := errors.AsType[family.Error](err)
	return ok
}

// nodeFor returns the node that executes a part in view v.
func (o *round) nodeFor(v *tenant.View, p *part) string {
	if o.ownShards && p.group == o.cfg.Group && !p.call.Writes { // A cluster client may ask a replica.
		return o.cfg.NodeID
	}
	return v.Group(p.group).GetPrimary()
}

// linkFor returns the link for a part, and opens it if necessary. An attempt never replaces a link that it has used, since
// the parts on the new link would overtake those on the old one.
func (o *round) linkFor(p *part) (*link, error) {
	l := o.links[p.group]
	if l != nil && l.attempt == o.attempts {
		return l, nil
	}
	node := o.nodeFor(o.view, p)
	if l != nil {
		if l.acquire(); l.node != node || l.interrupted || l.stream.InputContext().Err() != nil {
			l.close(errBroken)
		}
	}
	if l == nil || l.err != nil {
		if o.inEventLoop {
			o.skipPause = true
			return nil, errNotOpen
		}
		stream, err := o.client.Open(o.ctx, o.view, p.group, node)
		if err != nil {
			return nil, err
		}
		l = newLink(o.Router, node, stream)
		o.links[p.group] = l
	}
	l.beginWriting()
	l.attempt, l.lastWrite, l.expected = o.attempts, -1, 0
	if !slices.Contains(o.used, l) {
		o.used = append(o.used, l)
	}
	return l, nil
}

// write sends a part on its link.
func (o *round) write(p *part) {
	l, c := p.link, p.call
	args, changed, err := o.argumentsOf(p)
	if err != nil {
		p.link, p.err = nil, err
		return
	}
	s := o.settings
	s.Shard, s.Caching = p.shard, s.Caching && c.index == 0
	switch {
	case o.ownShards: // A cluster client reads no key through a link.
		s.Tracking = nil
	case s.Tracking != nil && s.Tracking.Broadcast && l.node == o.cfg.NodeID:
		// The client's own session gets this node's broadcasts, but they may overtake the values on the link.
		s.Tracking = &o.trackReads
	}
	l.configure(s)
	l.expected++
	for _, queued := range c.Queued {
		if l.writeCommand(queued); bytes.EqualFold(queued[0], []byte("select")) {
			l.settings.DB = -1 // It depends on the transaction's outcome.
		}
	}
	switch {
	case p.keys != nil:
		l.writeKeys(args, p.keys, c.Rule.keyStep)
	case changed || c.Encoded == nil:
		l.writeCommand(args)
	default:
		l.write(c.Encoded)
	}
	if c.Writes {
		if l.lastWrite < 0 && o.cfg.Written[p.group] == 0 {
			o.cfg.Written[p.group] = o.view.Group(p.group).GetEpoch()
		}
		l.lastWrite = c.index
	}
}

// argumentsOf returns a part's command with all keys, and whether that differs from its request's.
func (o *round) argumentsOf(p *part) (args [][]byte, changed bool, err error) {
	switch c := p.call; {
	case c.Queued != nil && (o.watchLost || o.watching != nil && o.watching != p.link):
		return nil, false, ErrWatchLost
	// The home's cache decides what EVALSHA means. A routed session refuses a script that it lacks, and the next link
	// sends the source.
	case c.Script != nil && !p.link.knowsScript(c.Script.SHA):
		source, ok := c.Script.Text()
		if !ok {
			return nil, false, script.ErrUnknown
		}
		if !o.charge(c, len(source)) {
			return nil, false, ErrMemory
		}
		eval := bytes.Replace(bytes.ToLower(c.Args[0]), []byte("sha"), nil, 1)
		return append([][]byte{eval, []byte(source)}, c.Args[2:]...), true, nil
	case c.Rule != nil && c.Rule.arguments != nil:
		return c.Rule.arguments(c.Args), true, nil
	default:
		return c.Args, false, nil
	}
}
