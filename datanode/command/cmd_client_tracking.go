package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
)

// This file has the commands that control client-side caching. They check for errors in the same order as Redis.

func clientTracking(c *Ctx) {
	if c.Session.ns.state == nil { // The connection is to the Sentinel port, which has no keys to track.
		c.Out.OK()
		return
	}
	mode, refusal := tracking.ParseMode(c.Args[3:], func(id int64) bool {
		g, known := c.canSee(c.ex.sessions.find(id))
		return known && g.NamespaceID == c.Session.auth.grant.NamespaceID
	})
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

func clientGetRedir(c *Ctx) { c.Out.Int(c.Session.tracking.Mode().RedirectID()) }

func clientTrackingInfo(c *Ctx) { c.Session.tracking.WriteInfo(c.Out) }

func clientCaching(c *Ctx) { c.Session.tracking.SetCaching(&c.Ctx) }
