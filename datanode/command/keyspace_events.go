package command

import (
	"context"
	"math"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// A namespace may have its subscribers told what happens to its keys, in the channels that Redis has for that. The setting is
// the namespace's, in the view, so it is the same on every node. Commands note events as they run (datatype.Events); they are
// published once the run is committed, by the node that has executed it.

// settingNotify is the setting's name in Redis.
const settingNotify = "notify-keyspace-events"

// notifyChanges is how many changes of it a namespace may make on a node each second: every one is a record of the cluster.
const notifyChanges = 10

// notifySameWait is how long the metadata leader is asked to set what the view shows already: without a leader that would last for
// longer than many applications wait when they start.
const notifySameWait = time.Second

const (
	errNotifyClass = "Invalid event class character. Use 'Ag$lshzxeKEtmdn'."
	errNotifyOften = Error("LIMIT settings: a namespace may change " + settingNotify + " 10 times a second, nothing was changed")
)

// notifySetting is the setting as CONFIG SET reads it.
func notifySetting() tunable {
	return tunable{name: settingNotify, max: math.MaxInt64, unit: 1, value: new(atomic.Int64), read: func(b []byte) (int64, string) {
		classes, err := keyevent.Parse(string(b))
		if err != nil {
			return 0, errNotifyClass
		}
		return int64(classes), ""
	}}
}

// setNotify has the metadata leader set what the own namespace is told, or answers with the error. Applications do that whenever
// they start, mostly to what is set already. The view can't tell, since another node's change may be on its way to it, but it
// has the last word where the leader can't be asked, or was often in this second: they start then, too.
func (c *Ctx) setNotify(events keyevent.Classes) bool {
	s := c.Session
	id, now := s.auth.grant.NamespaceID, c.Env.Clock().UnixNano()
	same := s.auth.view.Namespace(id).Notify == events
	if same && !s.ns.state.rates.configNoOps.take(1, notifyChanges, now) {
		return true
	}
	if !same && !s.ns.state.rates.configChanges.take(1, notifyChanges, now) {
		c.Fail(errNotifyOften)
		return false
	}
	if same {
		ctx, cancel := context.WithTimeout(c.ctx, notifySameWait)
		defer cancel()
		c.ctx = ctx
	}
	r, failure := c.callNamespaces(NamespaceCall{Op: NamespaceNotify, ID: id, Events: events, TokenID: s.auth.grant.TokenID, Client: s.Peer.Remote})
	switch {
	case failure != "" && !same, failure == errRevoked:
		c.Fail(failure)
		return false
	case r.Status != NamespaceOK:
		c.Out.Error("ERR " + r.Message)
		return false
	}
	return true
}

// queuedMessage is a message of a transaction, and how many events of keys come before it.
type queuedMessage struct {
	*Message
	after int
}

// publishEvents sends the events of a run, and what its transaction has published, in their order.
func (e *Executor) publishEvents(sc *scratch, s *Session) {
	rest := s.multi.published
	s.multi.published = nil
	on := commitPoint{}
	if sc.ctx.Tx != nil {
		on = commitPoint{sc.ctx.handle.Store(), sc.tx.RestsOn(), s.ns.durability}
	}
	for i := range sc.ctx.eventsSoFar() {
		for ; len(rest) > 0 && rest[0].after <= i; rest = rest[1:] {
			e.publishAfterCommit(on, rest[0].Message)
		}
		db, key, name := sc.events.At(i)
		e.publishKeyEvent(on, s.auth.grant.NamespaceID, s.ns.notify, sc.tx.Index(), db, key, name)
	}
	for _, m := range rest {
		e.publishAfterCommit(on, m.Message)
	}
}

// eventsSoFar is how many events of keys the run has.
func (c *Ctx) eventsSoFar() int {
	if c.Events == nil {
		return 0
	}
	return c.Events.Len()
}

// publishKeyEvent publishes an event of a key in the ways that the namespace has chosen. Index is that of the entry that it comes from.
func (e *Executor) publishKeyEvent(on commitPoint, namespace uint64, ways keyevent.Classes, index uint64, db int, key []byte, name string) {
	if ways&keyevent.Keyspace != 0 && len(key) <= channelBytesMax-channelPrefixMax { // else nobody could subscribe to it
		e.publishAfterCommit(on, &Message{Namespace: namespace, Channel: append(eventChannel("keyspace", db, len(key)), key...), Payload: []byte(name), Index: index})
	}
	if ways&keyevent.Keyevent != 0 {
		e.publishAfterCommit(on, &Message{Namespace: namespace, Channel: append(eventChannel("keyevent", db, len(name)), name...), Payload: key, Index: index})
	}
}

// channelPrefixMax is what the name of such a channel has at most beside the key or the event.
const channelPrefixMax = len("__keyspace@15__:")

// eventChannel returns the start of a channel's name, with room for more.
func eventChannel(way string, db, more int) []byte {
	b := make([]byte, 0, channelPrefixMax+more)
	b = append(append(b, "__"...), way...)
	return append(strconv.AppendInt(append(b, '@'), int64(db), 10), "__:"...)
}

// Swept tells of what the sweeper has deleted, since its time had run out, and has those look that wait for it to be there. The keys'
// locks are held.
func (e *Executor) Swept(v *tenant.View, swept store.Swept) {
	if st, ok := e.stats.namespaces.Load(swept.Namespace); ok {
		st.(*namespaceState).blocked.noteExpired(&swept)
		e.sweptTracked(st.(*namespaceState), &swept)
	}
	ns := v.Namespace(swept.Namespace)
	if ns == nil || ns.Notify.Told() == 0 {
		return
	}
	on := commitPoint{swept.Store, swept.Index, durabilities[ns.Durability]}
	tell := func(k *store.SweptKey, event string) {
		if ns.Notify.Tells(event) {
			e.publishKeyEvent(on, ns.ID, ns.Notify, swept.Index, swept.Database, k.Key, event)
		}
	}
	for i := range swept.Keys {
		k := &swept.Keys[i]
		if !k.Fields {
			tell(k, datatype.EventExpired)
			continue
		}
		tell(k, datatype.EventFieldsExpired)
		if k.Gone {
			tell(k, "del")
		}
	}
}
