package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/handler/clientfilter"
	"github.com/atolldb/atoll/datanode/tenant"
)

// eachClient calls fn for each session that the caller may see and that passes the filter, with the session's rights.
func (c *Ctx) eachClient(f *clientfilter.Filter, fn func(*Session, *tenant.Grant)) {
	var list []*Session
	switch {
	case f.IDs != nil:
		for _, id := range f.IDs {
			list = append(list, c.ex.sessions.find(id))
		}
	case c.Session.auth.grant.IsAdmin():
		list = c.ex.sessions.All()
	default:
		list = c.Session.ns.state.orderedSessions()
	}
	now := c.Env.NowMS()
	for _, s := range list {
		if g, ok := c.canSee(s); ok && !(f.SkipMe && s == c.Session) && s.passesFilter(f, now) {
			fn(s, &g)
		}
	}
}

func (s *Session) passesFilter(f *clientfilter.Filter, nowMS int64) bool {
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	return f.Passes(s.ID, clientfilter.Client{
		Remote: s.Peer.Remote, Local: s.Peer.Local, Socket: s.Peer.Socket,
		Name: s.info.name, LibName: s.info.libName, LibVer: s.info.libVer, Grant: &s.info.grant, DB: s.info.db,
		Subscribed: s.Subscribed(), Flags: s.flags(), Capabilities: s.info.capabilities(),
		AgeSeconds: s.activity.age(nowMS), IdleSeconds: s.activity.idle(nowMS),
	})
}
