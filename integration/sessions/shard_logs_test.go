package sessions

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// fieldValues returns the words that follow the word name in a reply, sorted.
func fieldValues(reply, name string) (values []string) {
	words := strings.Fields(reply)
	for i, word := range words {
		if word == name {
			values = append(values, words[i+1])
		}
	}
	slices.Sort(values)
	return values
}

// A script's commands are denied by the node that has its keys.
func mergeDenials(n *routedNamespace) {
	out, err := n.meta.Admin().CreateToken(n.t.Context(), n.name, adminapi.CreateToken{Rules: "-incr -decr -get"}, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(n.t, err)
	limited := cluster.OpenSession(n.t, n.home.Nodes[0], out.Token.Secret)
	for _, protocol := range []string{"2", "3"} {
		for _, call := range []string{"{near} incr", "{far} decr", "{near} get", "{far} get"} {
			limited.Expect(n.tags.Replace("EVAL return(redis.call(ARGV[1],KEYS[1])) 1 "+call), deniedReply)
		}
		s := n.open()
		s.Ask("HELLO " + protocol)
		log := s.Ask("ACL LOG")
		for field, want := range map[string][]string{"object": {"decr", "get", "incr"}, "count": {"1", "1", "2"}} {
			if got := fieldValues(log, field); !slices.Equal(got, want) {
				n.t.Errorf("the values of %s are %q, want %q", field, got, want)
			}
		}
		if ids := slices.Compact(fieldValues(log, "entry-id")); len(ids) != 3 {
			n.t.Errorf("the entries have the ids %q", ids)
		}
		if got := fieldValues(s.Ask("ACL LOG 1"), "object"); len(got) != 1 {
			n.t.Errorf("ACL LOG 1 lists %q", got)
		}
		n.pipeline(s, "ACL LOG 0", "", "ACL LOG -1", "", "ACL LOG x", "-ERR value is not", "ACL LOG 1 2", "-ERR unknown", "ACL LOG RESET", "OK", "ACL LOG", "")
	}
}

func mergeSlowLogs(n *routedNamespace) {
	setThreshold := func(micros string) {
		for _, group := range []*cluster.Group{n.home, n.other} {
			cluster.OpenSession(n.t, group.Nodes[0], n.meta.AdminToken()).Expect("CONFIG SET slowlog-log-slower-than "+micros, "OK")
		}
	}
	setThreshold("-1")
	defer setThreshold("10000")
	s := n.open()
	setThreshold("0")
	n.pipeline(s, "SET {near} first", "OK", "SET {far} second", "OK")
	setThreshold("-1")
	s.Expect("SLOWLOG GET", "first", "SLOWLOG GET -1", "second")
	n.pipeline(s, "SLOWLOG LEN", "2", "SLOWLOG GET -2", "-ERR count", "SLOWLOG RESET", "OK", "SLOWLOG LEN", "0", "SLOWLOG GET", "")
	n.pipeline(s, "LATENCY LATEST", "", "LATENCY HISTORY command", "", "LATENCY RESET", "0")
}

func resetStatisticsOfAllGroups(n *routedNamespace) {
	s := n.open()
	n.pipeline(s, "GET {near}", "(nil)", "GET {far}", "(nil)")
	s.Expect("INFO stats", "keyspace_misses:2\r", "CONFIG RESETSTAT", "OK", "INFO stats", "keyspace_misses:0\r")
}
