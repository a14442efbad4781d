// Package keyevent defines the classes of keyspace notifications, as in Redis' notify-keyspace-events. It is shared by
// the admin API, the metadata state machine and the data nodes.
package keyevent

import (
	"fmt"
	"strings"
)

// Classes is a bit set of event classes and of the channel types on which the events are published.
type Classes uint16

// The classes. Nothing is published unless Keyspace or Keyevent is set.
const (
	Keyspace Classes = 1 << iota // publish on __keyspace@<db>__:<key>
	Keyevent                     // publish on __keyevent@<db>__:<event>
	Generic                      // DEL, EXPIRE, RENAME and the like
	String
	List
	Set
	Hash
	ZSet
	Expired // an expired key was deleted
	Evicted // a key was deleted to make room
	Stream
	Module // the types that are modules in Redis, such as JSON documents
	Missed // a lookup found no key
	New    // a key was added

	ways = Keyspace | Keyevent
	// usual are the classes that "A" stands for.
	usual = Generic | String | List | Set | Hash | ZSet | Expired | Evicted | Stream | Module
)

// letters maps letters to classes, in the order in which Redis 7.2 prints them.
var letters = [...]struct {
	letter  byte
	classes Classes
}{
	{'A', usual}, {'g', Generic}, {'$', String}, {'l', List}, {'s', Set}, {'h', Hash}, {'z', ZSet}, {'x', Expired},
	{'e', Evicted}, {'t', Stream}, {'d', Module}, {'K', Keyspace}, {'E', Keyevent}, {'m', Missed}, {'n', New},
}

// Parse reads classes by their letters, in any order.
func Parse(text string) (Classes, error) {
	var c Classes
letters:
	for i := range len(text) {
		for _, l := range letters {
			if l.letter == text[i] {
				c |= l.classes
				continue letters
			}
		}
		return 0, fmt.Errorf("%q is not an event class: use letters from \"Ag$lshzxetdKEmn\"", text[i:i+1])
	}
	return c, nil
}

// String returns the classes' letters in the format that Parse reads.
func (c Classes) String() string {
	var b strings.Builder
	for _, l := range letters {
		if c&l.classes == l.classes {
			b.WriteByte(l.letter)
			c &^= l.classes
		}
	}
	return b.String()
}

// ZeroIfDisabled returns c if c enables any notification, and 0 otherwise. A notification needs both a channel type (Keyspace or
// Keyevent) and an event class.
func (c Classes) ZeroIfDisabled() Classes {
	if c&ways == 0 || c&^ways == 0 {
		return 0
	}
	return c
}

// Includes reports whether the named event belongs to one of the classes in c.
func (c Classes) Includes(event string) bool { return c&classOf(event) != 0 }

// classOf returns the class of an event, or 0 for an unknown event name.
func classOf(event string) Classes {
	switch event {
	case "del", "expire", "persist", "rename_from", "rename_to", "move_from", "move_to", "copy_to", "restore",
		"ts.incrby", "ts.decrby": // Redis doesn't put these two with the other events of time series.
		return Generic
	case "set", "append", "setrange", "incrby", "incrbyfloat", "setbit", "pfadd":
		return String
	case "lpush", "rpush", "lpop", "rpop", "linsert", "lset", "lrem", "ltrim", "sortstore":
		return List
	case "sadd", "srem", "spop", "sinterstore", "sunionstore", "sdiffstore", "siadd", "sirem":
		return Set
	case "hset", "hincrby", "hincrbyfloat", "hdel", "hexpire", "hpersist", "hexpired":
		return Hash
	case "zadd", "zincr", "zrem", "zremrangebyrank", "zremrangebyscore", "zremrangebylex", "zpopmin", "zpopmax",
		"zunionstore", "zinterstore", "zdiffstore", "zrangestore", "georadiusstore", "geosearchstore":
		return ZSet
	case "xadd", "xtrim", "xdel", "xsetid", "xgroup-create", "xgroup-setid", "xgroup-destroy", "xgroup-createconsumer", "xgroup-delconsumer":
		return Stream
	case "expired":
		return Expired
	case "evicted":
		return Evicted
	case "keymiss":
		return Missed
	case "new":
		return New
	}
	if strings.Contains(event, ".") { // A module's events are named after its commands, such as "json.set".
		return Module
	}
	return 0
}
