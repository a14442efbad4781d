package command

import (
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const errTooFewInSync = Error("NOREPLICAS too few in-sync members of the group are reachable, so replicated and durable namespaces refuse writes: see atoll status")

func writableSpecs() []family.Spec {
	return []family.Spec{
		{Name: "writable", Arity: 1, Kind: family.KindWritable, Flags: family.FlagNoScript | family.FlagFast | family.FlagNetwork, Scope: family.ScopeTenant, Group: "server", Since: "none",
			Summary: "Replies OK if a write would be accepted now, or else with the error that it would get. Writes nothing.", Run: onSession(writable)},
	}
}

// writable implements WRITABLE. It makes the checks that a write would go through, but writes nothing. It considers the
// namespace's durability level and ignores the namespace's limits.
func writable(c *Ctx) {
	e := c.ex
	handle, err := e.node.Acquire(c.Session.auth.grant.NamespaceID)
	if err != nil {
		c.Out.Error(ErrorText(err))
		return
	}
	v, g, primary := handle.View(), handle.Group(), handle.Primary()
	if primary {
		err = checkWritable(handle, c.Session.auth.grant.NamespaceID)
	}
	handle.Release()
	facts := e.node.Facts()
	switch limit := e.limits.ViewStaleMax; {
	case err != nil:
		c.Out.Error(ErrorText(err))
	case limit > 0 && facts.ViewAge > limit:
		c.Fail(errViewStale)
	case primary:
		c.Out.OK()
	case !e.limits.ForwardWrites:
		c.Fail(errReadOnly)
	default:
		c.probeWritable(ForwardOrigin{NamespaceID: c.Session.auth.grant.NamespaceID, Proto: c.Out.Proto(), MinRevision: v.Revision(), Probe: true}, g, facts.NodeID)
	}
}

// checkWritable returns the error that a write would get on the primary. For a tenant it checks only the tenant's
// namespace. For a health check, which has no token or a token of the default namespace, it checks all of the
// group's namespaces.
func checkWritable(handle StoreHandle, namespace uint64) error {
	s, v := handle.Store(), handle.View()
	if err := checkStoreWritable(handle, namespace); err != nil || s.HasWriteQuorum(store.Replicated) {
		return err
	}
	if ns := v.Namespace(namespace); ns != nil && ns != v.DefaultNamespace() {
		if ns.Durability >= atollpb.Durability_DURABILITY_REPLICATED {
			return errNoReplicas
		}
		return nil
	}
	owned := func(s placement.Shard) bool { return s.Owner() == handle.Group().GetId() }
	for ns := range v.Namespaces() {
		if ns.Durability >= atollpb.Durability_DURABILITY_REPLICATED && slices.ContainsFunc(ns.ActiveShards(), owned) {
			return errTooFewInSync
		}
	}
	return nil
}

// checkStoreWritable returns the store's refusal, if any. For a tenant, a full disk counts only if it refuses that tenant.
func checkStoreWritable(handle StoreHandle, namespace uint64) error {
	err := handle.Store().CheckWritable()
	ns := handle.View().Namespace(namespace)
	if !errors.Is(err, store.ErrDiskFull) || ns == nil || ns == handle.View().DefaultNamespace() {
		return err
	}
	for _, shard := range ns.ActiveShards() {
		if err := handle.Store().Shard(shard.ID).CheckWritable(); err != nil {
			return err
		}
	}
	return nil
}

// probeWritable asks the primary whether it accepts writes.
func (c *Ctx) probeWritable(from ForwardOrigin, g *atollpb.Group, self string) {
	ctx, done := c.Session.conn.withTimeout(c.ctx, c.ex.limits.ForwardTimeout)
	defer done()
	answered := false
	err := c.ex.node.Forward(ctx, from, [][][]byte{{}}, func(r ForwardReply) {
		switch {
		case answered:
		// A primary of an older release rejects the probe as malformed, but its reply shows that it is reachable.
		case r.Refused == refusedMalformed:
			c.Out.OK()
		case r.Refused != "":
			c.Out.Error(r.refusal())
		default:
			c.Out.RawReply(r.RESP)
		}
		answered = true
	})
	if answered {
		return
	}
	if err == nil {
		err = errors.New("the primary sent no reply")
	}
	c.ex.log.Debug("cannot ask the primary whether it accepts writes", "primary", g.GetPrimary(), "err", err)
	if standby.Is(g, self) {
		c.Out.Error(fmt.Sprintf("READONLY the primary %q can't be reached from this replica: %s", g.GetPrimary(), standby.Advice))
		return
	}
	c.Out.Error(fmt.Sprintf("READONLY the primary %q can't be reached from this replica: start it, or make this node the primary and lose the writes that it hasn't received: "+
		"atoll group set-primary %d %s --accept-loss", g.GetPrimary(), g.GetId(), self))
}

// answerWritableProbe is the primary's side of a WRITABLE command that a client has sent to a replica.
func (e *Executor) answerWritableProbe(from ForwardOrigin) ForwardReply {
	handle, err := e.node.Acquire(from.NamespaceID)
	if err != nil {
		return ForwardReply{Refused: refusedLoading}
	}
	defer handle.Release()
	if !handle.Primary() || handle.View().Revision() < from.MinRevision {
		return ForwardReply{Refused: refusedNotPrimary}
	}
	if err := checkWritable(handle, from.NamespaceID); err != nil {
		return ForwardReply{RESP: []byte("-" + ErrorText(err) + "\r\n")}
	}
	return ForwardReply{RESP: []byte("+OK\r\n")}
}
