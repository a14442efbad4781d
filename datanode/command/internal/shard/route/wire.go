package route

import (
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
	"google.golang.org/protobuf/proto"
)

// A link carries RESP, with two additions. The Router sends settingsCommand, which has no reply. The routed session sends
// RESP3 push messages, whatever the client's protocol is: invalidations, and notices.
const (
	settingsCommand = "route-settings"
	noticeMessage   = "route-notice"
)

var errMalformed = errors.New("the other node has sent a malformed message")

// Settings is the state that a routed session needs for its next commands.
type Settings struct {
	DB, Proto   int
	Name        string
	MinRevision uint64 // The session refuses its commands if its view is older.
	NoTouch     bool
	Tracking    *tracking.Mode
	Shard       placement.ShardID // The shard for commands without keys, or 0.
	Flush       store.SharedFlush // Set for FLUSHDB and FLUSHALL.

	// The remaining fields apply to the next request only.
	Caching bool          // CLIENT CACHING has preceded it.
	Blocked time.Duration // How long it has already been blocked.
	Unwatch bool          // The session first forgets its watched keys.
}

func (s *Settings) command() [][]byte {
	m := &atollpb.RouteSettings{
		Db: uint32(s.DB), Protocol: uint32(s.Proto), NoTouch: s.NoTouch, Shard: uint64(s.Shard), FlushNumber: s.Flush.Number,
		FlushSlots: uint32(s.Flush.Slots), Caching: s.Caching, BlockedNs: int64(s.Blocked), Unwatch: s.Unwatch,
		Name: []byte(s.Name), MinRevision: s.MinRevision,
	}
	if t := s.Tracking; t != nil {
		m.Tracking = &atollpb.RouteTracking{Broadcast: t.Broadcast, OptIn: t.OptIn, OptOut: t.OptOut, NoLoop: t.NoLoop}
		for _, p := range t.Prefixes {
			m.Tracking.Prefixes = append(m.Tracking.Prefixes, []byte(p))
		}
	}
	return [][]byte{[]byte(settingsCommand), marshal(m)}
}

// IsSettings reports whether a routed session must pass a command to ParseSettings.
func IsSettings(args [][]byte) bool { return len(args) == 2 && string(args[0]) == settingsCommand }

// ParseSettings decodes a command for which IsSettings is true. name is the session's name, which stays if the Router runs an earlier
// release.
func ParseSettings(args [][]byte, name string) (Settings, error) {
	var m atollpb.RouteSettings
	if proto.Unmarshal(args[1], &m) != nil || m.Db >= store.Databases || m.Protocol < 2 || m.Protocol > 3 {
		return Settings{}, errMalformed
	}
	s := Settings{
		DB: int(m.Db), Proto: int(m.Protocol), NoTouch: m.NoTouch, Shard: placement.ShardID(m.Shard),
		Flush:   store.SharedFlush{Number: m.FlushNumber, Slots: int(m.FlushSlots)},
		Caching: m.Caching, Blocked: time.Duration(m.BlockedNs), Unwatch: m.Unwatch,
		Name: name, MinRevision: m.MinRevision,
	}
	if m.Name != nil {
		s.Name = string(m.Name)
	}
	if t := m.Tracking; t != nil {
		s.Tracking = &tracking.Mode{Broadcast: t.Broadcast, OptIn: t.OptIn, OptOut: t.OptOut, NoLoop: t.NoLoop}
		for _, p := range t.Prefixes {
			s.Tracking.Prefixes = append(s.Tracking.Prefixes, string(p))
		}
	}
	return s, nil
}

// EncodeNotice returns the push message with which a routed session sends a notice.
func EncodeNotice(n *atollpb.RouteNotice) []byte {
	return redcon.AppendBulk(redcon.AppendBulkString([]byte(">2\r\n"), noticeMessage), marshal(n))
}

// parsePush decodes a whole push message. If notice is nil, the message invalidates keys, or all keys if that is nil too.
func parsePush(message []byte) (notice *atollpb.RouteNotice, keys [][]byte, err error) {
	fields := elements(message)
	if len(fields) != 2 {
		return nil, nil, errMalformed
	}
	if string(text(fields[0])) == noticeMessage {
		notice = new(atollpb.RouteNotice)
		return notice, nil, proto.Unmarshal(text(fields[1]), notice)
	}
	for _, key := range elements(fields[1]) {
		keys = append(keys, text(key))
	}
	return nil, keys, nil
}

func marshal(m proto.Message) []byte {
	b, _ := proto.Marshal(m) // Only string fields can be invalid, and these messages have none.
	return b
}

// elements returns the encoded elements of a whole aggregate, or nil for any other value.
func elements(value []byte) (list [][]byte) {
	_, size := respclient.Next(value)
	for rest := value[size:]; len(rest) > 0; rest = rest[size:] {
		size = respclient.Length(rest, len(rest))
		list = append(list, rest[:size])
	}
	return list
}

// text returns the content of a whole value that is not an aggregate.
func text(value []byte) []byte {
	t, _ := respclient.Next(value)
	return t.Text
}
