package datatype

import "github.com/atolldb/atoll/datanode/store"

// Events are what the commands of a run do to keys, in Redis' words and order. The zero value is ready.
type Events struct {
	wants func(name string) bool
	list  []event
	names []byte // of keys
	// replaced is a key that was deleted to be written anew, where Redis overwrites it.
	replaced []byte
	replaces bool
}

type event struct {
	name string
	db   int
	end  int // of the key, in names
}

// Redis' words for the end of a key whose time has run out, and of fields of a hash.
const (
	EventExpired       = "expired"
	EventFieldsExpired = "hexpired"
)

// eventFrame is what an event takes beside its key, in bytes.
const eventFrame = 32

// Begin has events noted from now on whose name somebody wants to hear.
func (e *Events) Begin(wants func(name string) bool) {
	e.End() // of a run that begins anew within itself
	e.wants = wants
}

// End forgets all events, and lets go of what many have taken.
func (e *Events) End() {
	if cap(e.list) > keepBytes/eventFrame || cap(e.names) > keepBytes {
		*e = Events{}
	}
	e.list, e.names, e.replaces = e.list[:0], e.names[:0], false
}

// Size returns what the events take that were noted, in bytes, about.
func (e *Events) Size() int { return len(e.list)*eventFrame + len(e.names) }

// Len returns how many were noted.
func (e *Events) Len() int { return len(e.list) }

// Held returns what they take in memory, about.
func (e *Events) Held() int { return cap(e.list)*eventFrame + cap(e.names) + cap(e.replaced) }

// At returns an event. The key is good until End.
func (e *Events) At(i int) (db int, key []byte, name string) {
	from := 0
	if i > 0 {
		from = e.list[i-1].end
	}
	return e.list[i].db, e.names[from:e.list[i].end], e.list[i].name
}

func (e *Events) add(tx *store.Tx, name string, db store.DB, key []byte) {
	if e.wants(name) {
		tx.Keep(len(key) + eventFrame)
		e.names = append(e.names, key...)
		e.list = append(e.list, event{name, db.Index(), len(e.names)})
	}
}

// Tell notes what was done to a key, for those who listen for that.
func (s Space) Tell(name string, key []byte) {
	s.TellIn(s.DB, name, key)
}

// TellIn is Tell for a key of another database.
func (s Space) TellIn(db store.DB, name string, key []byte) {
	if s.Events != nil {
		s.Events.replaces = false
		s.Events.add(s.Tx, name, db, key)
	}
}

// writes notes what it means that a key is about to be written: one that has run out ends, and one that isn't there, or is
// made anew, is new.
func (s Space) writes(db store.DB, key []byte, anew bool) {
	e := s.Events
	if e == nil {
		return
	}
	live := s.ends(db, key)
	if anew || !live && !(e.replaces && string(e.replaced) == string(key)) {
		e.add(s.Tx, "new", db, key)
	}
	e.replaces = false
}

// ends notes the end of a key that is about to be deleted or replaced, if it has run out, and reports whether it is there still.
func (s Space) ends(db store.DB, key []byte) (live bool) {
	state := s.Tx.State(db, key)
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
func (s Space) put(key []byte, row store.Row) {
	s.writes(s.DB, key, false)
	s.Tx.Put(s.DB, key, row)
}

// DeleteKey deletes a key, and reports whether it was there. To tell of that is its caller's.
func (s Space) DeleteKey(key []byte) bool {
	if s.Events != nil {
		s.ends(s.DB, key)
	}
	return s.Tx.Delete(s.DB, key)
}

// RemoveKey is DeleteKey for a key that ends by that, and tells of it.
func (s Space) RemoveKey(key []byte) bool {
	there := s.DeleteKey(key)
	if there {
		s.Tell("del", key)
	}
	return there
}

// ReplaceKey is DeleteKey for a key where the same command writes another value: it isn't new to those who listen.
func (s Space) ReplaceKey(key []byte) bool {
	there := s.DeleteKey(key)
	if e := s.Events; e != nil {
		e.replaced, e.replaces = append(e.replaced[:0], key...), there
	}
	return there
}

// SaveAs is Save of a change that those who listen know by a name. A collection that it leaves empty is deleted.
func (c *collection) SaveAs(name string) {
	c.saved(name, c.Save())
}

// SaveAs is collection.SaveAs with the hash's own Save.
func (h *Hash) SaveAs(name string) { h.saved(name, h.Save()) }

func (c *collection) saved(name string, gone bool) {
	c.Tell(name, c.key)
	if gone {
		c.Tell("del", c.key)
	}
}
