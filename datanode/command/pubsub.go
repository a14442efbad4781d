package command

import (
	"context"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

// Each namespace has its own channels and patterns. A message is delivered to the subscribers on this node and, on a
// best-effort basis, to those on the group's other nodes. Messages are not written to the log.

// messagesPerYield is the number of messages after which a long MPUBLISH yields the processor.
const messagesPerYield = 16

const errShardInMulti = Error("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client")

// publishes is the combination of flags that identifies PUBLISH and its variants. As in Redis, CLIENT PAUSE WRITE delays
// these commands.
const publishes = family.FlagPubSub | family.FlagLoading | family.FlagStale | family.FlagFast | family.FlagSession | family.FlagShared

func pubsubSpecs() []family.Spec {
	const subscribes = family.FlagPubSub | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession | family.FlagSubscribed
	const inspects = family.FlagPubSub | family.FlagLoading | family.FlagStale | family.FlagSession
	return family.Group("pubsub", []family.Spec{
		{Name: "subscribe", Arity: -2, Kind: family.KindSubscribe, Traits: family.TraitSentinelPort,
			Flags: subscribes, Since: "2.0.0", Summary: "Subscribes the connection to channels.", Run: onSession(subscribing(pubsub.Channel))},
		{Name: "unsubscribe", Arity: -1, Kind: family.KindUnsubscribe, Traits: family.TraitSentinelPort | family.TraitAnyGroup,
			Flags: subscribes, Since: "2.0.0", Summary: "Unsubscribes from the given channels, or from all channels.", Run: onSession(unsubscribing(pubsub.Channel))},
		{Name: "psubscribe", Arity: -2, Kind: family.KindPatternSubscribe, Traits: family.TraitSentinelPort,
			Flags: subscribes, Since: "2.0.0", Summary: "Subscribes the connection to channels that match patterns.", Run: onSession(subscribing(pubsub.Pattern))},
		{Name: "punsubscribe", Arity: -1, Kind: family.KindUnsubscribe, Traits: family.TraitSentinelPort | family.TraitAnyGroup,
			Flags: subscribes, Since: "2.0.0", Summary: "Unsubscribes from the given patterns, or from all patterns.", Run: onSession(unsubscribing(pubsub.Pattern))},
		{Name: "ssubscribe", Arity: -2, Flags: subscribes, Keys: family.At("1..-1 not_key"), Since: "7.0.0", Summary: "Subscribes the connection to shard channels.", Run: onSession(subscribing(pubsub.Shard))},
		{Name: "sunsubscribe", Arity: -1, Kind: family.KindShardUnsubscribe, Traits: family.TraitAnyGroup,
			Flags: subscribes, Keys: family.At("1..-1 not_key"), Since: "7.0.0", Summary: "Unsubscribes from the given shard channels, or from all shard channels.", Run: onSession(unsubscribing(pubsub.Shard))},
		{Name: "publish", Arity: 3, Kind: family.KindPublish, Traits: family.TraitAPI,
			Flags: publishes, Since: "2.0.0", Summary: "Sends a message to a channel's subscribers.", Run: onSession(publish)},
		{Name: "mpublish", Arity: -3, Kind: family.KindMultiPublish, Traits: family.TraitAPI,
			Flags: publishes, Since: "none", Summary: "Sends several messages to a channel's subscribers.", Run: onSession(publish)},
		{Name: "spublish", Arity: 3, Kind: family.KindShardPublish, Traits: family.TraitAPI,
			Flags: publishes, Keys: family.At("1 not_key"), Since: "7.0.0", Summary: "Sends a message to a shard channel's subscribers.", Run: onSession(publish)},
		{Name: "pubsub", Arity: -2, Traits: family.TraitAnyGroup | family.TraitAPI,
			Since: "2.8.0", Summary: "Subcommands that inspect subscriptions.", Subs: []family.Spec{
				{Name: "channels", Arity: -2, Kind: family.KindListChannels, Flags: inspects, Since: "2.8.0", Summary: "Lists the channels that have subscribers.", Run: onSession(listChannels(pubsub.Channel))},
				{Name: "numsub", Arity: -2, Flags: inspects, Since: "2.8.0", Summary: "Counts the subscribers of channels.", Run: onSession(countSubscribers(pubsub.Channel))},
				{Name: "numpat", Arity: 2, Flags: inspects, Since: "2.8.0", Summary: "Counts the patterns that have subscribers.", Run: onSession(countPatterns)},
				{Name: "shardchannels", Arity: -2, Kind: family.KindListShardChannels, Flags: inspects, Since: "7.0.0", Summary: "Lists the shard channels that have subscribers.", Run: onSession(listChannels(pubsub.Shard))},
				{Name: "shardnumsub", Arity: -2, Flags: inspects, Since: "7.0.0", Summary: "Counts the subscribers of shard channels.", Run: onSession(countSubscribers(pubsub.Shard))},
				family.Help("6.2.0"),
			}},
	})
}

func subscribing(kind pubsub.Kind) func(*Ctx) {
	return func(c *Ctx) {
		if kind == pubsub.Shard && c.Session.multi.running {
			c.Fail(errShardInMulti)
			return
		}
		names, h := c.Args[1:], c.pubSubHub()
		if refusal := c.admitSubscriptions(h, kind, names); refusal != "" {
			c.Fail(refusal)
			return
		}
		if areSentinelEvents(names) {
			c.Session.pubsub.sentinelEvents.Store(true)
		}
		for _, name := range names {
			changed := c.Session.pubsub.Subscribe(h, kind, name)
			c.Session.confirmSubscription(pubsub.Change{Kind: kind, Name: name, Begun: true}, changed)
		}
	}
}

// admitSubscriptions returns an error if subscribing to names would exceed a limit. Otherwise it returns "", and the
// caller must subscribe to each name.
func (c *Ctx) admitSubscriptions(h *pubsub.Hub, kind pubsub.Kind, names [][]byte) Error {
	s := c.Session
	refusal := s.pubsub.CheckLimitsAndReserve(h, kind, names, s.ns.state == nil, func(bytes int) Error {
		if !s.reserveBufferMemory(bytes) {
			return ErrClientMemory
		}
		return ""
	})
	if refusal == "" {
		c.openPushQueue()
	}
	return refusal
}

// confirmSubscription sends the confirmation of a subscribe or an unsubscribe. If that has changed the subscriptions while EXEC is
// running, confirmSubscription also records it, so that it can be undone.
func (s *Session) confirmSubscription(change pubsub.Change, changed bool) {
	outOfBand := s.RepliesSuppressed() && !s.multi.running // A transaction keeps the confirmation among its replies.
	s.pubsub.WriteConfirmation(s.Out, outOfBand, change)
	if t := &s.multi; changed && t.running {
		t.subscriptionChanges = append(t.subscriptionChanges, change)
	}
}

func unsubscribing(kind pubsub.Kind) func(*Ctx) {
	return func(c *Ctx) {
		s, names := c.Session, c.Args[1:]
		if s.RepliesSuppressed() && s.PushQueue() == nil {
			c.openPushQueue()
		}
		if len(names) == 0 {
			names = s.pubsub.Names(kind)
		}
		if len(names) == 0 {
			s.confirmSubscription(pubsub.Change{Kind: kind}, false)
		}
		s.unsubscribe(kind, names)
	}
}

// unsubscribe ends subscriptions. Each confirmation follows the messages that were published before it.
func (s *Session) unsubscribe(kind pubsub.Kind, names [][]byte) {
	for _, name := range names {
		changed := s.pubsub.Unsubscribe(kind, name)
		s.drainPushesIfAllowed()
		s.confirmSubscription(pubsub.Change{Kind: kind, Name: name}, changed)
	}
}

// drainPushesIfAllowed moves the session's queued push messages into its reply buffer. The messages stay queued while CLIENT
// REPLY suppresses replies, and while EXEC is writing its reply array. If a transaction has ended the session's last
// subscription, the messages are dropped, because the client would mistake them for replies.
func (s *Session) drainPushesIfAllowed() {
	switch {
	case s.RepliesSuppressed():
	case !s.multi.running:
		s.push.DrainAndPause(s.Out)
	case !s.Subscribed():
		s.dropMessages()
	}
}

// restoreSubscriptions undoes the subscription changes of a transaction that has failed.
func (s *Session) restoreSubscriptions() {
	s.pubsub.Undo(s.multi.subscriptionChanges)
	if len(s.multi.subscriptionChanges) > 0 && !s.Subscribed() {
		s.dropMessages()
	}
}

// dropMessages discards the queued messages of a session that has no subscriptions left. The exception is a RESP3
// client with CLIENT TRACKING on: it needs the queued invalidations, and it can tell messages from replies.
func (s *Session) dropMessages() {
	if s.tracking.Mode() == nil || s.Out.Proto() < 3 {
		s.push.DiscardQueued()
	}
}

// publish implements PUBLISH, SPUBLISH and MPUBLISH, and replies with the number of deliveries on this node. As in Redis 7.4, a client
// that is subscribed to the channel gets its own message after the reply. Inside MULTI or a script, the message is
// sent after the commit.
func publish(c *Ctx) {
	if refusal := pubsub.CheckPublish(c.Args[1], len(c.Args)-2); refusal != "" {
		c.Fail(refusal)
		return
	}
	receivers := 0
	for i, payload := range c.Args[2:] {
		if i%messagesPerYield == messagesPerYield-1 && c.Session.request.long {
			c.ex.yield()
		}
		receivers += publishMessage(c, &Message{Namespace: c.Session.auth.grant.NamespaceID, Channel: c.Args[1], Payload: payload, Shard: c.Spec.Kind == family.KindShardPublish})
	}
	c.Out.Int(int64(receivers))
	if c.Session.Subscribed() {
		c.Session.drainPushesIfAllowed()
	}
}

func publishMessage(c *Ctx, m *Message) (receivers int) {
	if t := &c.Session.multi; t.running {
		hub := &c.Session.ns.state.hub
		c.scratch.announceWaitIfBusy(hub)
		c.scratch.spendOnMessage(hub.DeliveryCost(m.Channel, m.Payload))
		if c.Session.script.running { // MULTI's arguments outlive the commit, but a script's arguments must be copied.
			c.Tx.ChargeUntilEnd(m.Size())
			m = m.Clone()
		}
		if t.primaryReplies == nil { // If the transaction was forwarded, the primary publishes the message.
			c.scratch.published = append(c.scratch.published, pubsub.Pending{Message: m, After: c.eventCount()})
		}
		return c.subscribers().ReceiverCount(m)
	}
	return c.ex.Publish(m)
}

// SetSubscribeBarrier registers a callback that keeps a PUBLISH from overtaking SUBSCRIBE commands that the namespace's other
// connections have already sent. settle is called once per pipeline, before the first command that publishes. It
// returns a function that waits until those SUBSCRIBE commands are executed, or nil if there are none.
func (s *Session) SetSubscribeBarrier(settle func() (wait func(context.Context))) {
	s.pubsub.onPublish = settle
}

// OnNamespaceEnter registers enter, which is called whenever the session has entered a namespace.
func (s *Session) OnNamespaceEnter(enter func(namespace uint64)) { s.auth.onEnter = enter }

// AwaitsSubscribeBarrier reports whether the commands that a Batcher has accepted publish messages, and must not overtake other
// connections' SUBSCRIBE commands. The Batcher leaves them unanswered until PassSubscribeBarrier is called.
func (s *Session) AwaitsSubscribeBarrier() bool { return s.batcher.publishes && !s.pubsub.synced }

// PassSubscribeBarrier records that all SUBSCRIBE commands which have arrived before the session's pipeline are executed.
func (s *Session) PassSubscribeBarrier() { s.pubsub.synced = true }

// delayForSubscribeBarrier makes commands that publish wait for other connections' earlier SUBSCRIBE commands, and reports
// whether there are any.
func (s *Session) delayForSubscribeBarrier(plan []planned) (waits bool) {
	if s.pubsub.synced || s.pubsub.onPublish == nil || !s.anyPublishes(plan) {
		return false
	}
	if s.batcher.planning && plan[0].kind != kindRouted { // The event loop checks once for all of the namespace's publishers.
		s.batcher.publishes = true
		return false
	}
	s.pubsub.synced = true
	barrier := s.pubsub.onPublish()
	if barrier == nil {
		return false
	}
	s.outcome = outcome{reason: waitSubscribers, until: func(ctx context.Context) error {
		barrier(ctx)
		return ctx.Err()
	}}
	return true
}

func (s *Session) anyPublishes(plan []planned) bool {
	for i := range plan {
		if s.isPublish(&plan[i]) {
			return true
		}
	}
	return false
}

// isPublish reports whether a planned command publishes, or is the EXEC of a transaction with such a command.
func (s *Session) isPublish(p *planned) bool {
	return p.flags&publishes == publishes || s.multi.publishes && s.isExec(p)
}

func listChannels(kind pubsub.Kind) func(*Ctx) {
	return func(c *Ctx) {
		if len(c.Args) > 3 {
			c.FailUnknownSubcommand("PUBSUB")
			return
		}
		if c.scratch != nil {
			c.scratch.work.Spend(listingCost(&c.Session.ns.state.hub, kind, c.Args))
		}
		names := c.subscribers().TopicNames(kind)
		if len(c.Args) == 3 { // Match outside the hub's lock, so that a slow pattern delays no PUBLISH.
			m := datatype.NewPattern(c.Args[2])
			if c.scratch == nil || c.scratch.work == nil {
				m.Work = new(work.Budget)
				m.Work.StartYielding(c.ex.yield)
			}
			names = slices.DeleteFunc(names, func(name string) bool { return !m.Match([]byte(name)) })
			if m.Tired {
				c.Fail(family.ErrPattern)
				return
			}
		}
		wire.WriteStrings(c.Out, names)
	}
}

func countSubscribers(kind pubsub.Kind) func(*Ctx) {
	return func(c *Ctx) {
		h := c.subscribers()
		c.Out.Array(2 * (len(c.Args) - 2))
		for _, name := range c.Args[2:] {
			c.Out.Bulk(name)
			c.Out.Int(int64(h.TopicSubscriberCount(kind, name)))
		}
	}
}

func countPatterns(c *Ctx) { c.Out.Int(int64(c.subscribers().TopicCount(pubsub.Pattern))) }

// checkSubscribed is a precheck that restricts a subscribed RESP2 connection to the few commands that Redis allows it,
// because such a client can't tell messages from replies.
func checkSubscribed(c *candidate) string {
	if c.cmd.Flags&family.FlagSubscribed != 0 || !c.session.Subscribed() || c.session.Out.Proto() != 2 {
		return ""
	}
	return "ERR Can't execute '" + c.cmd.full + "': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
}

// inSubscribedMode reports whether the session is a subscribed RESP2 client, for which PING replies with an array.
func (s *Session) inSubscribedMode() bool { return s.Out.Proto() == 2 && s.Subscribed() }

// endNamespaceSubscriptions ends the subscriptions of a session that switches to another namespace, and sends a confirmation for each.
// Only a RESP3 client can switch while it is subscribed.
func (s *Session) endNamespaceSubscriptions() {
	for _, kind := range [...]pubsub.Kind{pubsub.Channel, pubsub.Pattern, pubsub.Shard} {
		s.unsubscribe(kind, s.pubsub.Names(kind))
	}
	s.pubsub.Reset()
}
