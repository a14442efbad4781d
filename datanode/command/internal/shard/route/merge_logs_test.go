package route_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// denialsAt returns the reply to ACL LOG of a node that has denied the same command at the given times.
func denialsAt(count int64, timesMS ...int64) string {
	var log permission.Log
	for _, ms := range timesMS {
		log.Add(1, permission.Event{Denial: permission.Denial{Reason: permission.Command, Object: "get"}, Context: "lua", User: "u", Client: "c"}, ms)
	}
	out := family.NewReply(0)
	log.WriteReply(out, 1, count, 100_000)
	return strings.Join(strings.Fields(string(out.Bytes())), " ")
}

func TestMergeLogs(t *testing.T) {
	for _, test := range []struct{ command, sent, group1, group2, want string }{
		{"acl log 1", "acl log 128", denialsAt(10, 1000, 2000), denialsAt(10, 3000), denialsAt(1, 1000, 2000, 3000)},
		{"acl log 1", "acl log 128", denialsAt(10, 90_000), denialsAt(10, 1000), denialsAt(1, 90_000)},
		{"acl log", "acl log 128", "*0", "*1 *2 :1 :2", "the other node has sent a malformed message"},
		{"slowlog get 2", "slowlog get 2", "*2 *2 :1 :30 *2 :0 :10", "*1 *2 :1 :20", "*2 *2 :1 :30 *2 :2000000000001 :20"},
		{"latency history a", "latency history a", "*2 *2 :1 :5 *2 :3 :5", "*2 *2 :2 :6 *2 :3 :7", "*3 *2 :1 :5 *2 :2 :6 *2 :3 :7"},
		{"latency latest", "latency latest", "*1 *4 $1 b :1 :5 :9", "*2 *4 $1 a :1 :2 :3 *4 $1 b :2 :4 :4", "*2 *4 $1 a :1 :2 :3 *4 $1 b :2 :4 :9"},
		{"latency reset", "latency reset", ":0", ":2", ":2"},
	} {
		t.Run(test.command, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				s, r := newScene(t)
				encode := func(reply string) string { return strings.ReplaceAll(reply+" ", " ", "\r\n") }
				s.scripts = [3][]string{1: {test.sent, encode(test.group1)}, 2: {test.sent, encode(test.group2)}}
				name := strings.Join(strings.Fields(test.command)[:2], "|")
				r.Add(route.Request{Args: request(test.command).Args, Rule: route.RuleFor(name)})
				s.run(r, route.Settings{Proto: 2})
				if !slices.Equal(s.events, []string{test.want}) {
					t.Errorf("got %q, want %q", s.events, test.want)
				}
			})
		})
	}
}
