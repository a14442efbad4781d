package command

import (
	"context"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
)

// Each namespace has its own channels and patterns. A message is delivered to the subscribers on this node and, on a
// best-effort basis, to those on the group's other nodes. Messages are not written to the log.

const (
	errShardInMulti           = Error("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client")
	errChannelLong            = Error("LIMIT channel: a channel name or a pattern may be at most 4096 bytes long")
	errConnSubscriptions      = Error("LIMIT subscriptions: a connection may have at most 65536 subscriptions, none was added")
	errAnonymousSubscriptions = Error("LIMIT subscriptions: a connection without a token may have at most 64 subscriptions, none was added")
	errNamespaceSubscriptions = Error("LIMIT subscriptions: a namespace may have at most 1048576 subscriptions on a node, none was added")
	errManyPatterns           = Error("LIMIT patterns: a namespace's subscribed patterns may total at most 1048576 bytes on a node, no subscription was added")
)

// publishes is the combination of flags that identifies PUBLISH and SPUBLISH. As in Redis, CLIENT PAUSE WRITE delays
// these commands.
const publishes = family.FlagPubSub | family.FlagLoading | family.FlagStale | family.FlagFast | family.FlagSession | family.FlagShared

func pubsubSpecs() []family.Spec {
	const subscribes = family.FlagPubSub | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession | family.FlagSubscribed
	const inspects = family.FlagPubSub | family.FlagLoading | family.FlagStale | family.FlagSession
	return family.Group("pubsub", []family.Spec{
		{Name: "subscribe", Arity: -2, Flags: subscribes, Since: "2.0.0", Summary: "Subscribes the connection to channels.", Run: onSession(subscribing(toChannel))},
		{Name: "unsubscribe", Arity: -1, Flags: subscribes, Since: "2.0.0", Summary: "Unsubscribes from the given channels, or from all channels.", Run: onSession(unsubscribing(toChannel))},
		{Name: "psubscribe", Arity: -2, Flags: subscribes, Since: "2.0.0", Summary: "Subscribes the connection to channels that match patterns.", Run: onSession(subscribing(toPattern))},
		{Name: "punsubscribe", Arity: -1, Flags: subscribes, Since: "2.0.0", Summary: "Unsubscribes from the given patterns, or from all patterns.", Run: onSession(unsubscribing(toPattern))},
		{Name: "ssubscribe", Arity: -2, Flags: subscribes, Keys: family.At("1..-1 not_key"), Since: "7.0.0", Summary: "Subscribes the connection to shard channels.", Run: onSession(subscribing(toShard))},
		{Name: "sunsubscribe", Arity: -1, Flags: subscribes, Keys: family.At("1..-1 not_key"), Since: "7.0.0", Summary: "Unsubscribes from the given shard channels, or from all shard channels.", Run: onSession(unsubscribing(toShard))},
		{Name: "publish", Arity: 3, Flags: publishes, Since: "2.0.0", Summary: "Sends a message to a channel's subscribers.", Run: onSession(publish)},
		{Name: "spublish", Arity: 3, Flags: publishes, Keys: family.At("1 not_key"), Since: "7.0.0", Summary: "Sends a message to a shard channel's subscribers.", Run: onSession(publish)},
		{Name: "pubsub", Arity: -2, Since: "2.8.0", Summary: "Subcommands that inspect subscriptions.", Subs: []family.Spec{
			{Name: "channels", Arity: -2, Flags: inspects, Since: "2.8.0", Summary: "Lists the channels that have subscribers.", Run: onSession(listChannels(toChannel))},
			{Name: "numsub", Arity: -2, Flags: inspects, Since: "2.8.0", Summary: "Counts the subscribers of channels.", Run: onSession(countSubscribers(toChannel))},
			{Name: "numpat", Arity: 2, Flags: inspects, Since: "2.8.0", Summary: "Counts the patterns that have subscribers.", Run: onSession(countPatterns)},
			{Name: "shardchannels", Arity: -2, Flags: inspects, Since: "7.0.0", Summary: "Lists the shard channels that have subscribers.", Run: onSession(listChannels(toShard))},
			{Name: "shardnumsub", Arity: -2, Flags: inspects, Since: "7.0.0", Summary: "Counts the subscribers of shard channels.", Run: onSession(countSubscribers(toShard))},
			family.Help("6.2.0"),
		}},
	})
}

var subscribeWords = [subscriptionKinds][2][]byte{
	{[]byte("subscribe"), []byte("unsubscribe")},
	{[]byte("psubscribe"), []byte("punsubscribe")},
	{[]byte("ssubscribe"), []byte("sunsubscribe")},
}

func subscribing(kind int) func(*Ctx) {
	return func(c *Ctx) {
		if kind == toShard && c.Session.multi.running {
			c.Fail(errShardInMulti)
			return
		}
		names, h := c.Args[1:], c.hub()
		if refusal := c.refuseSubscriptions(h, kind, names); refusal != "" {
			c.Fail(refusal)
			return
		}
		if areSentinelEvents(names) {
			c.Session.pubsub.sentinelEvents.Store(true)
		}
		c.openPushes()
		for _, name := range names {
			if c.Session.subscribe(h, kind, name) {
				c.Session.multi.noteSubscription(kind, name, true)
			}
			c.confirm(kind, 0, name)
		}
	}
}

// refuseSubscriptions returns an error if subscribing to names would exceed a limit. Otherwise it adds the new
// subscriptions to the namespace's count in h, and returns "".
func (c *Ctx) refuseSubscriptions(h *hub, kind int, names [][]byte) Error {
	bytes := 0
	for _, name := range names {
		if bytes += len(name); len(name) > channelBytesMax {
			return errChannelLong
		}
	}
	s, limit := c.Session, int64(subscriptionsMax)
	if s.ns.state == nil {
		limit = anonymousSubscriptionsMax
	}
	if have := s.pubsub.count() + s.pubsub.counts[toShard].Load(); have+int64(len(names)) > limit && have+s.pubsub.countNew(kind, names) > limit {
		if s.ns.state == nil {
			return errAnonymousSubscriptions
		}
		return errConnSubscriptions
	}
	if !s.reserve(bytes + min(len(names), int(limit))*subscriptionOverhead) {
		return ErrClientMemory
	}
	if kind == toPattern {
		h.mu.RLock()
		bytes += h.patternBytes
		h.mu.RUnlock()
		if bytes > patternBytesMax {
			return errManyPatterns
		}
	}
	if n := int64(len(names)); h.live.Add(n) > namespaceSubscriptionsMax {
		h.live.Add(-n)
		return errNamespaceSubscriptions
	}
	return ""
}

// confirm sends the confirmation of a subscribe (end is 0) or an unsubscribe (end is 1). As in Redis, CLIENT REPLY OFF
// and SKIP don't suppress it, so in those modes it is sent as an out-of-band message.
func (c *Ctx) confirm(kind, end int, name []byte) {
	n := c.Session.pubsub.count()
	if kind == toShard {
		n = c.Session.pubsub.counts[toShard].Load()
	}
	if c.Session.output.mode == replyOn {
		writeConfirmation(c.Out, subscribeWords[kind][end], name, n)
		return
	}
	if c.Session.Pushes() == nil {
		c.openPushes()
	}
	r := family.NewReply(0)
	r.SetProto(c.Out.Proto())
	writeConfirmation(r, subscribeWords[kind][end], name, n)
	c.Session.push.SendBytes(r.Bytes())
}

func writeConfirmation(r *Reply, word, name []byte, n int64) {
	r.Push(3)
	r.Bulk(word)
	if name == nil {
		r.Null()
	} else {
		r.Bulk(name)
	}
	r.Int(n)
}

func unsubscribing(kind int) func(*Ctx) {
	return func(c *Ctx) {
		names := c.Args[1:]
		if len(names) == 0 && c.Session.pubsub.subs != nil {
			names = c.Session.pubsub.subs.names(kind)
		}
		if len(names) == 0 {
			c.confirm(kind, 1, nil)
			return
		}
		c.unsubscribe(kind, names)
	}
}

// names returns the names of the session's subscriptions of one kind, sorted.
func (s *subscriptions) names(kind int) (names [][]byte) {
	for _, name := range slices.Sorted(maps.Keys(s.by[kind])) {
		names = append(names, []byte(name))
	}
	return names
}

// unsubscribe ends subscriptions. Each confirmation follows the messages that were published before it.
func (c *Ctx) unsubscribe(kind int, names [][]byte) {
	s := c.Session
	for _, name := range names {
		if s.unsubscribe(kind, name) {
			s.multi.noteSubscription(kind, name, false)
		}
		c.takePushes()
		c.confirm(kind, 1, name)
	}
}

// takePushes moves the session's queued push messages into its reply buffer. The messages stay queued while CLIENT
// REPLY suppresses replies, and while EXEC is writing its reply array. If a transaction has ended the session's last
// subscription, the messages are dropped, because the client would mistake them for replies.
func (c *Ctx) takePushes() {
	switch p := c.Session.Pushes(); {
	case p == nil || c.Session.output.mode != replyOn:
	case !c.Session.multi.running:
		c.Session.push.Hold(c.Out)
	case !c.Session.Subscribed():
		c.Session.dropMessages()
	}
}

// subscriptionChange records a subscribe or unsubscribe inside MULTI, so that it can be undone.
type subscriptionChange struct {
	kind  int
	name  string
	begun bool
}

// noteSubscription records a change to the session's subscriptions if EXEC is running.
func (t *transaction) noteSubscription(kind int, name []byte, begun bool) {
	if t.running {
		t.subscriptionChanges = append(t.subscriptionChanges, subscriptionChange{kind, string(name), begun})
	}
}

// restoreSubscriptions undoes the subscription changes of a transaction that has failed.
func (s *Session) restoreSubscriptions() {
	for _, l := range slices.Backward(s.multi.subscriptionChanges) {
		if l.begun {
			s.unsubscribe(l.kind, []byte(l.name))
		} else {
			s.pubsub.subs.hub.live.Add(1)
			s.subscribe(s.pubsub.subs.hub, l.kind, []byte(l.name))
		}
	}
	if len(s.multi.subscriptionChanges) > 0 && !s.Subscribed() {
		s.dropMessages()
	}
}

// dropMessages discards the queued messages of a session that has no subscriptions left. The exception is a RESP3
// client with CLIENT TRACKING on: it needs the queued invalidations, and it can tell messages from replies.
func (s *Session) dropMessages() {
	if s.tracking.mode() == nil || s.Out.Proto() < 3 {
		s.push.Drop()
	}
}

// publish implements PUBLISH and SPUBLISH, and replies with the number of receivers on this node. As in Redis, a client
// that is subscribed to the channel gets its own message before the reply. Inside MULTI or a script, the message is
// sent after the commit, and so after the reply.
func publish(c *Ctx) {
	if len(c.Args[1]) > channelBytesMax {
		c.Fail(errChannelLong)
		return
	}
	m := &Message{Namespace: c.Session.auth.grant.NamespaceID, Channel: c.Args[1], Payload: c.Args[2], Shard: c.Spec.Name == "spublish"}
	if t := &c.Session.multi; t.running {
		if c.Session.script.running { // MULTI's arguments outlive the commit, but a script's arguments must be copied.
			c.Tx.ChargeUntilEnd(m.size())
			m = m.clone()
		}
		if t.primaryReplies == nil { // If the transaction was forwarded, the primary publishes the message.
			t.published = append(t.published, queuedMessage{m, c.eventsSoFar()})
		}
		c.Out.Int(int64(c.Session.ns.state.hub.receivers(m)))
		return
	}
	n := c.ex.Publish(m)
	if c.Session.Subscribed() {
		c.takePushes()
	}
	c.Out.Int(int64(n))
}

// OnPublish registers a callback that keeps a PUBLISH from overtaking SUBSCRIBE commands that the namespace's other
// connections have already sent. settle is called once per pipeline, before the first command that publishes. It
// returns a function that waits until those SUBSCRIBE commands are executed, or nil if there are none.
func (s *Session) OnPublish(settle func() (wait func(context.Context))) { s.pubsub.onPublish = settle }

// OnNamespaceEnter registers enter, which is called whenever the session has entered a namespace.
func (s *Session) OnNamespaceEnter(enter func(namespace uint64)) { s.auth.onEnter = enter }

// checkSubscribers makes a command that publishes wait for other connections' earlier SUBSCRIBE commands, and reports
// whether there are any.
func (s *Session) checkSubscribers(p *planned) (waits bool) {
	if s.pubsub.synced || s.pubsub.onPublish == nil || !s.isPublish(p) {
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

// isPublish reports whether a planned command is PUBLISH or SPUBLISH, or the EXEC of a transaction with one of them.
func (s *Session) isPublish(p *planned) bool {
	return p.flags&publishes == publishes || s.multi.publishes && s.isExec(p)
}

func listChannels(kind int) func(*Ctx) {
	return func(c *Ctx) {
		if len(c.Args) > 3 {
			c.FailSubcommand("PUBSUB")
			return
		}
		names := c.Session.ns.state.hub.names(kind)
		if len(c.Args) == 3 { // Match outside the hub's lock, so that a slow pattern delays no PUBLISH.
			m := datatype.NewPattern(c.Args[2])
			names = slices.DeleteFunc(names, func(name string) bool { return !m.Match([]byte(name)) })
			if m.Tired {
				c.Fail(family.ErrPattern)
				return
			}
		}
		writeStrings(c.Out, names)
	}
}

func countSubscribers(kind int) func(*Ctx) {
	return func(c *Ctx) {
		h := &c.Session.ns.state.hub
		c.Out.Array(2 * (len(c.Args) - 2))
		for _, name := range c.Args[2:] {
			n := 0
			if t := h.find(kind, name, false); t != nil {
				n = t.count()
			}
			c.Out.Bulk(name)
			c.Out.Int(int64(n))
		}
	}
}

func countPatterns(c *Ctx) { c.Out.Int(int64(c.Session.ns.state.hub.count(toPattern))) }

// names returns the subscribed channels, patterns or shard channels, depending on kind.
func (h *hub) names(kind int) []string {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return slices.Collect(maps.Keys(h.topics[kind]))
}

// count returns the number of subscribed channels, patterns or shard channels, depending on kind.
func (h *hub) count(kind int) int {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return len(h.topics[kind])
}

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

// leaveHub ends the subscriptions of a session that switches to another namespace, and sends a confirmation for each.
// Only a RESP3 client can switch while it is subscribed.
func (e *Executor) leaveHub(s *Session) {
	if s.pubsub.subs == nil {
		return
	}
	c := Ctx{Ctx: family.Ctx{Out: s.Out}, Session: s, Env: e.env, ex: e}
	for kind := range s.pubsub.subs.by {
		c.unsubscribe(kind, s.pubsub.subs.names(kind))
	}
	s.pubsub.subs = nil
}
