package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/pubsub"
	"github.com/atolldb/atoll/datanode/datatype"
)

// This file has the commands that control client-side caching. They check for errors in the same order as Redis.

// trackingPrefixesMax is the maximum number of BCAST prefixes per connection. Redis has no limit. The limit bounds the
// overlap check, which compares each prefix with all others.
const trackingPrefixesMax = 1024

const (
	errTrackingTwice       = Error("ERR A client can only redirect to a single other client")
	errTrackingNoTarget    = Error("ERR The client ID you want redirect to does not exist")
	errTrackingPrefix      = Error("ERR PREFIX option requires BCAST mode to be enabled")
	errTrackingBcastSwitch = Error("ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.")
	errTrackingMixed       = Error("ERR OPTIN and OPTOUT are not compatible with BCAST")
	errTrackingBoth        = Error("ERR You can't specify both OPTIN mode and OPTOUT mode")
	errTrackingSwitch      = Error("ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.")
	errTrackingMany        = Error("LIMIT prefixes: a connection may track at most 1024 prefixes of at most 4096 bytes each, nothing was changed")
	errCachingOff          = Error("ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")
	errCachingYes          = Error("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	errCachingNo           = Error("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
	prefixesMustNotMatch   = "'. Prefixes for a single client must not overlap."
)

func clientTracking(c *Ctx) {
	if c.Session.ns.state == nil { // The connection is to the Sentinel port, which has no keys to track.
		c.Out.OK()
		return
	}
	mode, refusal := c.trackingMode()
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	s := c.Session
	switch {
	case is(c.Args[2], "off"):
		s.track(nil)
		s.tracking.caching = false
		c.Out.OK()
		return
	case !is(c.Args[2], "on"):
		c.Fail(family.ErrSyntax)
		return
	}
	if refusal := mode.refuse(s.tracking.mode()); refusal != "" {
		c.Fail(refusal)
		return
	}
	c.openPushes()
	c.ex.switchTrackedStore(c.handle) // Note the current store first. Doing so later would invalidate the newly tracked keys.
	s.track(mode)
	c.Out.OK()
}

// trackingMode parses the options of CLIENT TRACKING.
func (c *Ctx) trackingMode() (mode *trackingMode, refusal Error) {
	mode = new(trackingMode)
	for i := 3; i < len(c.Args); i++ {
		more := i+1 < len(c.Args)
		switch a := c.Args[i]; {
		case is(a, "redirect") && more:
			if mode.redirect != 0 {
				return nil, errTrackingTwice
			}
			i++
			id, ok := datatype.ParseInt(c.Args[i])
			if !ok {
				return nil, family.ErrNotInteger
			}
			if g, known := c.canSee(c.ex.sessions.find(id)); !known || g.NamespaceID != c.Session.auth.grant.NamespaceID {
				return nil, errTrackingNoTarget
			}
			mode.redirect = id
		case is(a, "prefix") && more:
			i++
			mode.prefixes = append(mode.prefixes, string(c.Args[i]))
		case is(a, "bcast"):
			mode.bcast = true
		case is(a, "optin"):
			mode.optIn = true
		case is(a, "optout"):
			mode.optOut = true
		case is(a, "noloop"):
			mode.noLoop = true
		default:
			return nil, family.ErrSyntax
		}
	}
	return mode, ""
}

// refuse checks the new tracking options m. before holds the session's current options, and may be nil. refuse returns
// an error if m is invalid or conflicts with before. Otherwise it adds the prefixes of before to m and returns "".
func (m *trackingMode) refuse(before *trackingMode) Error {
	switch {
	case !m.bcast && len(m.prefixes) > 0:
		return errTrackingPrefix
	case before != nil && before.bcast != m.bcast:
		return errTrackingBcastSwitch
	case m.bcast && (m.optIn || m.optOut):
		return errTrackingMixed
	case m.optIn && m.optOut:
		return errTrackingBoth
	case before != nil && (m.optIn && before.optOut || m.optOut && before.optIn):
		return errTrackingSwitch
	case !m.bcast:
		return ""
	}
	var had []string
	if before != nil {
		had = before.prefixes
	}
	if len(had)+len(m.prefixes) > trackingPrefixesMax || slices.ContainsFunc(m.prefixes, func(p string) bool { return len(p) > pubsub.ChannelBytesMax }) {
		return errTrackingMany
	}
	for i, p := range m.prefixes {
		if at := slices.IndexFunc(had, func(o string) bool { return overlap(p, o) }); at >= 0 {
			return Error("ERR Prefix '" + p + "' overlaps with an existing prefix '" + had[at] + prefixesMustNotMatch)
		}
		if at := slices.IndexFunc(m.prefixes[i+1:], func(o string) bool { return overlap(p, o) }); at >= 0 {
			return Error("ERR Prefix '" + p + "' overlaps with another provided prefix '" + m.prefixes[i+1+at] + prefixesMustNotMatch)
		}
	}
	if len(m.prefixes) == 0 {
		m.prefixes = []string{""} // The empty prefix matches every key.
	}
	m.prefixes = append(m.prefixes, had...)
	slices.Sort(m.prefixes)
	m.prefixes = slices.Compact(m.prefixes)
	return ""
}

// overlap reports whether either string is a prefix of the other.
func overlap(a, b string) bool {
	n := min(len(a), len(b))
	return a[:n] == b[:n]
}

func clientTrackingInfo(c *Ctx) {
	s, mode := c.Session, c.Session.tracking.mode()
	flags, redirect, prefixes := []string{"off"}, int64(-1), []string(nil)
	if mode != nil {
		flags, redirect, prefixes = []string{"on"}, mode.redirect, mode.prefixes
		for _, f := range []struct {
			name string
			on   bool
		}{
			{"bcast", mode.bcast}, {"optin", mode.optIn}, {"caching-yes", mode.optIn && s.tracking.caching}, {"optout", mode.optOut},
			{"caching-no", mode.optOut && s.tracking.caching}, {"noloop", mode.noLoop}, {"broken_redirect", s.tracking.tracker.Load().broken.Load()},
		} {
			if f.on {
				flags = append(flags, f.name)
			}
		}
	}
	c.Out.Map(3)
	c.Out.BulkString("flags")
	c.Out.Set(len(flags))
	writeElements(c.Out, flags)
	intField(c.Out, "redirect", redirect)
	c.Out.BulkString("prefixes")
	writeStrings(c.Out, prefixes)
}

// trackingFlags returns the session's CLIENT LIST flags for client-side caching.
func (s *Session) trackingFlags() (flags string) {
	t, mode := s.tracking.tracker.Load(), s.tracking.mode()
	if t == nil || mode == nil {
		return ""
	}
	flags = "t"
	if t.broken.Load() {
		flags += "R"
	}
	if mode.bcast {
		flags += "B"
	}
	return flags
}

func clientGetRedir(c *Ctx) { c.Out.Int(c.Session.tracking.mode().to()) }

// to returns the id of the client to which invalidations are redirected, 0 if they aren't redirected, and -1 if
// tracking is off.
func (m *trackingMode) to() int64 {
	if m == nil {
		return -1
	}
	return m.redirect
}

// clientCaching implements CLIENT CACHING, which in OPTIN or OPTOUT mode decides whether the next command's keys are
// tracked.
func clientCaching(c *Ctx) {
	mode := c.Session.tracking.mode()
	switch {
	case mode == nil:
		c.Fail(errCachingOff)
	case is(c.Args[2], "yes") && !mode.optIn:
		c.Fail(errCachingYes)
	case is(c.Args[2], "no") && !mode.optOut:
		c.Fail(errCachingNo)
	case !is(c.Args[2], "yes") && !is(c.Args[2], "no"):
		c.Fail(family.ErrSyntax)
	default:
		c.Session.tracking.caching = true
		c.Out.OK()
	}
}
