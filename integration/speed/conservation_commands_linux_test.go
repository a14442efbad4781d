package speed

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/integration/internal/cluster"
)

const (
	conservationElements = 2000 // The size of the value that a command works on.
	conservationCalls    = 8    // In one round.
	// callAllowance is the uncharged time that each call may add, as a multiple of a small GET's processor time. It covers the
	// switch from the event loop to a goroutine and back, which depends on where a request runs, and not on its work.
	callAllowance = 2
)

// unmeasuredCommands returns the commands for which checkCommands generates no calls, with the reasons.
func unmeasuredCommands() map[string]string {
	reasons := map[string]string{}
	for reason, names := range map[string]string{
		`The job "export" measures it.`:                                      "sync psync",
		`The job "MONITOR" measures it.`:                                     "monitor",
		`The job "change feed" measures it.`:                                 "changes|read",
		"It only ends the connection, or turns off its replies.":             "quit client|reply",
		"It only waits, for replicas or for the metadata service.":           "wait waitaof",
		"It has no reply, and only notes a number or a name for the export.": "replconf",
	} {
		for name := range strings.FieldsSeq(names) {
			reasons[name] = reason
		}
	}
	return reasons
}

// checkCommands measures each command of the table with a call that is generated from its syntax, as in TestAmplify.
func (n *meteredNode) checkCommands(t *testing.T) {
	tenant := n.newTenant(t)
	expectReply(t, tenant.control, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function{function_name='amplify', callback=function() for i=1,1e5 do end end, flags={'no-writes'}}")
	unmeasured := unmeasuredCommands()
	check := func(spec family.Spec, words ...string) {
		name := strings.Join(words, "|")
		reason := unmeasured[name]
		delete(unmeasured, name)
		t.Run(name, func(t *testing.T) {
			if reason != "" {
				t.Skip(reason)
			}
			tenant.checkCommand(t, spec, words)
		})
	}
	for _, spec := range command.All() {
		if len(spec.Subs) == 0 || spec.ArityOK(1) {
			check(spec, spec.Name)
		}
		for _, sub := range spec.Subs {
			sub.Group = spec.Group
			check(sub, spec.Name, sub.Name)
		}
	}
	for name := range unmeasured {
		t.Errorf("unmeasuredCommands lists %s, which is no command", name)
	}
}

func (m *meteredTenant) checkCommand(t *testing.T, spec family.Spec, words []string) {
	syntax, ok := amplifySyntax()[strings.Join(words, "|")]
	if !ok {
		syntax = spec.Args
	}
	a := amplifier{command: words[0], group: spec.Group, values: m.argumentValues(), repeats: 1}
	args, err := a.expand(syntax)
	cluster.Must(t, err)
	args = slices.Concat(words, args)
	setup := conservationFixture(t, words[0], spec.Group)
	m.weigh(t, callAllowance, func() func() {
		for _, request := range append([][]string{{"FLUSHALL"}}, setup...) {
			expectReply(t, m.control, request...)
		}
		c := m.dial(t)
		return func() {
			if reply := c.call(t, args...); len(reply) > 0 && isInvalidCall(reply[0]) {
				t.Fatalf("%q is no valid call, so it tests nothing: %s", args, reply[0])
			}
			for range conservationCalls - 1 {
				c.call(t, args...)
			}
		}
	}).require(t)
}

// argumentValues returns amplifyValues with sizes that succeed.
func (m *meteredTenant) argumentValues() map[string]string {
	values := amplifyValues()
	for name, value := range values {
		switch value {
		case "100000000", "-100000000":
			values[name] = strings.TrimSuffix(value, "000000") + "0"
		case "500000000":
			values[name] = "500000"
		}
	}
	maps.Copy(values, map[string]string{"password": m.token, "bitmap/offset": "4000000", "script": "for i=1,1e5 do end"})
	return values
}

// conservationFixture returns the commands that create the key k for a command. A collection has many small elements, because
// processor time follows rows more than bytes.
func conservationFixture(t *testing.T, command, group string) [][]string {
	// many returns the words, followed by the element once for each number, which takes the place of "#".
	many := func(words, element string) []string {
		args := strings.Fields(words)
		for i := range conservationElements {
			args = append(args, strings.Fields(strings.ReplaceAll(element, "#", strconv.Itoa(i+2)))...)
		}
		return args
	}
	script := func(call string) []string {
		return []string{"EVAL", fmt.Sprintf("for i=1,%d do redis.call(%s) end", conservationElements, call), "0"}
	}
	if strings.HasPrefix(command, "sort") {
		group = "list"
	}
	counts := strings.HasPrefix(command, "incr") || strings.HasPrefix(command, "decr")
	switch {
	case command == "lcs":
		return [][]string{{"SET", "k", strings.Repeat("ab", 200)}}
	case group == "string" && !counts, group == "bitmap":
		return [][]string{{"SET", "k", strings.Repeat("ab", 50<<10)}}
	case command == "keys", command == "scan":
		return [][]string{many("MSET", "# v")}
	case group == "hash", group == "generic":
		return [][]string{many("HSET k m 1", "# v")}
	case group == "list":
		return [][]string{many("RPUSH k m", "#")}
	case group == "set":
		return [][]string{many("SADD k m", "#")}
	case group == "sorted-set":
		return [][]string{many("ZADD k 1 m", "1 #")}
	case group == "geo":
		return [][]string{many("GEOADD k 1 1 m", "1.# 1.# #")}
	case group == "timeseries":
		return [][]string{{"TS.CREATE", "k", "DUPLICATE_POLICY", "LAST", "LABELS", "l", "v"}, {"TS.CREATE", "other"}, many("TS.MADD", "k # 0.#")}
	case group == "json":
		return [][]string{{"JSON.SET", "k", "$", "[" + strings.Repeat(`["a"],"b",{"c":1},1,true,`, conservationElements/5) + "1]"}}
	case group == "stream":
		return [][]string{script("'XADD','k','1-'..i,'m','v'"), {"XGROUP", "CREATE", "k", "g", "0"}, {"XREADGROUP", "GROUP", "g", "m", "COUNT", "1000", "STREAMS", "k", ">"}}
	}
	setup, ok := amplifyFixture(t, command, group)
	if !ok {
		t.Fatalf("amplifyFixture has no key for the group %q", group)
	}
	switch {
	case group == "bloom" && setup != nil:
		setup[0] = []string{"BF.RESERVE", "k", "0.001", "100000"}
	case group == "search":
		setup[1] = script("'HSET',i==1 and 'k' or i,'m','word w'..i%50")
	}
	return setup
}
