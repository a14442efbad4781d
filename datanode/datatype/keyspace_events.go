package datatype

import "github.com/atolldb/atoll/datanode/store"

// Events collects the keyspace notifications of a batch of commands, with Redis' names and in Redis' order. The zero
// value is ready to use.
type Events struct {
	wants func(name string) bool
	list  []event
	names []byte // The events' keys, concatenated.
	// replaced is a key that the current command has deleted in order to overwrite it. Redis sends no "new" event for
	// an overwrite, so the next write of this key must not either.
	replaced []byte
	replaces bool
}

type event struct {
	name string
	db   int
	end  int // The end of the event's key in names.
}

// The event names for an expired key and for expired hash fields.
const (
	EventExpired       = "expired"
	EventFieldsExpired = "hexpired"
)

// eventFrame is the memory of an event in bytes, not counting its key.
const eventFrame = 32

// Begin starts collecting events. An event is only collected if wants returns true for its name.
func (e *Events) Begin(wants func(name string) bool) {
	e.End() // A batch may restart without calling End.
	e.wants = wants
}

// End discards the events, and frees the buffers if they have grown large.
func (e *Events) End() {
	if cap(e.list) > keepBytes/eventFrame || cap(e.names) > keepBytes {
		*e = Events{}
	}
	e.list, e.names, e.replaces = e.list[:0], e.names[:0], false
}

// Size returns the approximate size of the collected events in bytes.
func (e *Events) Size() int { return len(e.list)*eventFrame + len(e.names) }

// Len returns the number of collected events.
func (e *Events) Len() int { return len(e.list) }

// BufferBytes returns the approximate capacity of the buffers in bytes.
func (e *Events) BufferBytes() int { return cap(e.list)*eventFrame + cap(e.names) + cap(e.replaced) }

// At returns an event. The key is valid until End.
func (e *Events) At(i int) (db int, key []byte, name string) {
	from := 0
	if i > 0 {
		from = e.list[i-1].end
	}
	return e.list[i].db, e.names[from:e.list[i].end], e.list[i].name
}

func (e *Events) add(tx *store.Tx, name string, db store.DB, key []byte) {
	if e.wants(name) {
		tx.ChargeUntilEnd(len(key) + eventFrame)
		e.names = append(e.names, key...)
		e.list = append(e.list, event{name, db.Index(), len(e.names)})
	}
}

// Notify records a keyspace event for key, if events are being collected.
func (s Space) Notify(name string, key []byte) {
	if s.Events != nil {
		s.NotifyInDB(s.DB, name, key)
	}
}

// NotifyInDB is Notify for a key of another database.
func (s Space) NotifyInDB(db store.DB, name string, key []byte) {
	if s.Events != nil {
		s.Events.replaces = false
		s.Events.add(s.Tx, name, db, key)
	}
}

// notifyBeforeWrite records the events that precede a write of key: "expired" if the old value has expired, and "new" if the
// key doesn't exist or anew is set.
func (s *Space) notifyBeforeWrite(db store.DB, key []byte, anew bool) {
	e := s.Events
	if e == nil {
		return
	}
	live := s.notifyIfExpired(db, key)
	if anew || !live && !(e.replaces && string(e.replaced) == string(key)) {
		e.add(s.Tx, "new", db, key)
	}
	e.replaces = false
}

// notifyIfExpired records the expiry events of an expired key that is about to be deleted or replaced. It reports whether
// the key is live.
func (s Space) notifyIfExpired(db store.DB, key []byte) (live bool) {
	state := s.Tx.KeyState(db, key)
	switch state {
	case store.Expired:
		s.Events.add(s.Tx, EventExpired, db, key)
	case store.Emptied:
		s.Events.add(s.Tx, EventFieldsExpired, db, key)
		s.Events.add(s.Tx, "del", db, key)
	}
	return state == store.Live
}

// put writes a key row.
func (s *Space) put(key []byte, row store.Row) {
	s.notifyBeforeWrite(s.DB, key, false)
	s.Tx.Put(s.DB, key, row)
}

// DeleteKey deletes a key and reports whether it existed. The caller records any "del" event.
func (s Space) DeleteKey(key []byte) bool {
	if s.Events != nil {
		s.notifyIfExpired(s.DB, key)
	}
	return s.Tx.Delete(s.DB, key)
}

// DeleteKeyAndNotify is DeleteKey followed by a "del" event.
func (s Space) DeleteKeyAndNotify(key []byte) bool {
	there := s.DeleteKey(key)
	if there {
		s.Notify("del", key)
	}
	return there
}

// DeleteForOverwrite is DeleteKey for a key that the same command writes again. That write then causes no "new" event.
func (s Space) DeleteForOverwrite(key []byte) bool {
	there := s.DeleteKey(key)
	if e := s.Events; e != nil {
		e.replaced, e.replaces = append(e.replaced[:0], key...), there
	}
	return there
}

// SaveAndNotify is Save followed by a keyspace event with the given name. If the collection is now empty, a "del" event
// follows.
func (c *collection) SaveAndNotify(name string) {
	c.notifySaved(name, c.Save())
}

// SaveAndNotify is collection.SaveAndNotify with the hash's own Save.
func (h *Hash) SaveAndNotify(name string) { h.notifySaved(name, h.Save()) }

func (c *collection) notifySaved(name string, gone bool) {
	c.Notify(name, c.key)
	if gone {
		c.Notify("del", c.key)
	}
}
