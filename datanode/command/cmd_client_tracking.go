package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/tracking"
	"github.com/atolldb/atoll/datanode/datatype"
)

// This file has the commands that control client-side caching. They check for errors in the same order as Redis.

const (
	errTrackingTwice    = Error("ERR A client can only redirect to a single other client")
	errTrackingNoTarget = Error("ERR The client ID you want redirect to does not exist")
	errCachingOff       = Error("ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")
	errCachingYes       = Error("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	errCachingNo        = Error("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
)

func clientTracking(c *Ctx) {
	if c.Session.ns.state == nil { // The connection is to the Sentinel port, which has no keys to track.
		c.Out.OK()
		return
	}
	mode, refusal := c.parseTrackingMode()
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	s := c.Session
	switch {
	case is(c.Args[2], "off"):
		s.setTracking(nil)
		s.tracking.Caching = false
		c.Out.OK()
		return
	case !is(c.Args[2], "on"):
		c.Fail(family.ErrSyntax)
		return
	}
	if refusal := mode.ValidateAndMerge(s.tracking.Mode()); refusal != "" {
		c.Fail(refusal)
		return
	}
	c.openPushQueue()
	c.ex.sessions.tracked.InvalidateIfStoreReplaced(c.handle.Store()) // Note the current store first. Doing so later would invalidate the newly tracked keys.
	s.setTracking(mode)
	c.Out.OK()
}

// parseTrackingMode parses the options of CLIENT TRACKING.
func (c *Ctx) parseTrackingMode() (mode *tracking.Mode, refusal Error) {
	mode = new(tracking.Mode)
	for i := 3; i < len(c.Args); i++ {
		more := i+1 < len(c.Args)
		switch a := c.Args[i]; {
		case is(a, "redirect") && more:
			if mode.Redirect != 0 {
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
			mode.Redirect = id
		case is(a, "prefix") && more:
			i++
			mode.Prefixes = append(mode.Prefixes, string(c.Args[i]))
		case is(a, "bcast"):
			mode.Broadcast = true
		case is(a, "optin"):
			mode.OptIn = true
		case is(a, "optout"):
			mode.OptOut = true
		case is(a, "noloop"):
			mode.NoLoop = true
		default:
			return nil, family.ErrSyntax
		}
	}
	return mode, ""
}

func clientTrackingInfo(c *Ctx) {
	s, mode := c.Session, c.Session.tracking.Mode()
	flags, redirect, prefixes := []string{"off"}, int64(-1), []string(nil)
	if mode != nil {
		flags, redirect, prefixes = []string{"on"}, mode.Redirect, mode.Prefixes
		for _, f := range []struct {
			name string
			on   bool
		}{
			{"bcast", mode.Broadcast}, {"optin", mode.OptIn}, {"caching-yes", mode.OptIn && s.tracking.Caching}, {"optout", mode.OptOut},
			{"caching-no", mode.OptOut && s.tracking.Caching}, {"noloop", mode.NoLoop}, {"broken_redirect", s.tracking.RedirectBroken()},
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
	mode := s.tracking.Mode()
	if mode == nil {
		return ""
	}
	flags = "t"
	if s.tracking.RedirectBroken() {
		flags += "R"
	}
	if mode.Broadcast {
		flags += "B"
	}
	return flags
}

func clientGetRedir(c *Ctx) { c.Out.Int(c.Session.tracking.Mode().RedirectID()) }

// clientCaching implements CLIENT CACHING, which in OPTIN or OPTOUT mode decides whether the next command's keys are
// tracked.
func clientCaching(c *Ctx) {
	mode := c.Session.tracking.Mode()
	switch {
	case mode == nil:
		c.Fail(errCachingOff)
	case is(c.Args[2], "yes") && !mode.OptIn:
		c.Fail(errCachingYes)
	case is(c.Args[2], "no") && !mode.OptOut:
		c.Fail(errCachingNo)
	case !is(c.Args[2], "yes") && !is(c.Args[2], "no"):
		c.Fail(family.ErrSyntax)
	default:
		c.Session.tracking.Caching = true
		c.Out.OK()
	}
}
