package sessions

import (
	"fmt"
	"strings"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// loadCallFunction loads the function that inEveryForm needs.
const loadCallFunction = `FUNCTION LOAD "#!lua name=lib\nredis.register_function('call', function(_, a) return redis.call(unpack(a)) end)"`

// callScript takes a key, and a command to call.
const callScript = `EVAL "return redis.call(unpack(ARGV))" 1 `

// inEveryForm runs a command in the slot of a tag: in a script, a function, a transaction, and a script in a transaction.
func (n *routedNamespace) inEveryForm(s cluster.Session, tag, command, want string) {
	n.t.Helper()
	script := callScript + tag + " " + command
	n.pipeline(s, script, want, "FCALL call 1 "+tag+" "+command, want,
		"MULTI", "OK", "EXISTS "+tag, "QUEUED", command, "QUEUED", "EXEC", "0 "+want, "MULTI", "OK", script, "QUEUED", "EXEC", want)
}

func countHomeSubscribers(n *routedNamespace) {
	n.pipeline(n.open(), loadCallFunction, "lib")
	s, first, second, crowd := n.open(), n.open(), n.open(), n.open()
	n.inEveryForm(s, "{far}", "PUBLISH other m", "0")
	first.Expect("SUBSCRIBE news", "news")
	second.Expect("SUBSCRIBE news", "news", "PSUBSCRIBE n*", "n*", "PSUBSCRIBE x*", "x*", "SSUBSCRIBE news", "news")
	for range 100 { // The routed session moves to an event loop.
		n.pipeline(s, `EVAL "return redis.call('PUBSUB', 'NUMPAT')" 1 {far}`, "2")
	}
	for _, channels := range []int{0, 500} { // The home lists few topics at once, and otherwise answers for single channels.
		for i := range channels {
			crowd.Ask(fmt.Sprint("SUBSCRIBE c", i))
		}
		for _, tag := range []string{"{beside}", "{far}"} {
			for command, want := range map[string]string{
				"PUBLISH news m": "3", "PUBLISH nobody m": "1", "PUBLISH other m": "0", "MPUBLISH news m m": "6", "SPUBLISH news m": "1",
				"PUBSUB NUMSUB other news": "other 0 news 2", "PUBSUB SHARDNUMSUB news": "news 1", "PUBSUB NUMPAT": "2",
				"PUBSUB CHANNELS n*": "news", "PUBSUB SHARDCHANNELS": "news",
			} {
				n.inEveryForm(s, tag, command, want)
			}
			for range 4 * 3 { // Each form has sent three messages to this channel.
				n.next(first, "message news m")
			}
			n.pipeline(s, callScript+tag+" PUBLISH news end", "3")
			n.next(first, "message news end")
		}
	}
	n.pipeline(s, `EVAL "local n = 0 for i = 0, 999 do n = n + redis.call('PUBLISH', 'c' .. i, '') end return n" 1 {far}`, "500")
	first.Ask("UNSUBSCRIBE")
	n.inEveryForm(s, "{far}", "PUBSUB NUMSUB news", "news 1")
	_, err := n.meta.Admin().RunCommand(n.t.Context(), n.name, adminapi.RunCommand{
		Command: n.tags.Replace(`EVAL "redis.call('SET', KEYS[1], redis.call('PUBSUB', 'NUMPAT'))" 1 {far}count`),
	})
	cluster.Must(n.t, err)
	n.pipeline(s, "GET {far}count", "2")
}

func listKeysOfOneSlot(n *routedNamespace) {
	n.pipeline(n.open(), loadCallFunction, "lib")
	const scanAll = `EVAL "local at, n = 0, 0 repeat local r = redis.call('SCAN', at, 'MATCH', ARGV[1], 'COUNT', 1) ` +
		`at = r[1] n = n + #r[2] until at + 0 == 0 return n" 1 `
	check := func(s cluster.Session, tag string) {
		n.pipeline(s, strings.ReplaceAll("MSET @:a 1 @:b 1 p@:c 1", "@", tag), "OK", scanAll+tag+" "+tag+":*", "2")
		for command, want := range map[string]string{
			"KEYS @:*": "@:a @:b", "KEYS p@:[c]": "p@:c", "KEYS @:a": "@:a", "SCAN 0 MATCH * COUNT 9 match @:?": "0 @:a @:b",
		} {
			n.inEveryForm(s, tag, strings.ReplaceAll(command, "@", tag), strings.ReplaceAll(want, "@", tag))
		}
		for _, command := range []string{"KEYS *", "KEYS *@", "KEYS ?@:c", "KEYS {*}:a", "KEYS {}@*", "SCAN 0", "SCAN 0 MATCH @* MATCH *", "SCAN 0 TYPE match @*"} {
			command = strings.ReplaceAll(command, "@", tag)
			refusal := "-ERR " + command[:4] + " is not allowed"
			n.pipeline(s, callScript+tag+" "+command, refusal, "MULTI", "OK", command, refusal, "DISCARD", "OK")
		}
		n.pipeline(s, callScript+tag+" KEYS {near}*", "-CROSSSLOT", "MULTI", "OK", "KEYS "+tag+"*a", "QUEUED", "EXEC", tag+":a")
	}
	s := n.open()
	check(s, "{beside}")
	check(s, "{far}")
	n.pipeline(s, "MULTI", "OK", "GET {near}", "QUEUED", "KEYS {far}*", "QUEUED", "EXEC", "-CROSSSLOT", "KEYS {far}*a", "{far}:a")
	n.cli("ns", "update", n.name, "--cluster-mode", "on")
	check(cluster.OpenSession(n.t, n.other.Nodes[0], n.token), "{far}")
}
