package oracle

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/integration/movetest"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"pgregory.net/rapid"
)

// TestOracleWithShards is TestOracle for a plain client of a namespace that begins with four shards in three groups, and is split
// between pipelines. Redis doesn't get the requests that shards refuse, so a refusal must leave no trace.
func TestOracleWithShards(t *testing.T) {
	sizetest.LongOnly(t)
	dial, c := compare.Redis(t, oneNode...), movetest.Start(t)
	setNetworkChecks(t)
	spread := keyPool
	t.Cleanup(func() { keyPool = spread })
	total, refused, splits := 0, 0, 0
	for i, f := range families {
		// With one hash tag, the commands that need their keys in one slot are compared too.
		for k, keys := range [][]string{spread, {"a", "{a}b", "{a}c", "{a}d", "{a}", "{a}\x00\xff"}} {
			t.Run(fmt.Sprintf("%s/%s", f.name, []string{"spread", "tagged"}[k]), func(t *testing.T) {
				conn, reshard := c.DialResharding(t)
				shards := 4
				if err := reshard(shards); err != nil {
					t.Fatal(err)
				}
				atoll := &recordingConn{Conn: conn}
				redis := &skippingConn{Conn: dial(), atoll: atoll, inspect: dial()}
				o := &oracle{redis: redis, atoll: &exectest.MemoryServer{Remote: atoll}, proto: 2 + (i+k)%2, shards: true}
				o.afterPipeline = func(t *rapid.T, _ []step) {
					if total++; total%splitEvery != 0 || shards == 16 {
						return
					}
					// Watched keys count as changed after a split.
					shards, splits = shards+1, splits+1
					reset := [][]string{{"DBSIZE"}, {"UNWATCH"}}
					err := reshard(shards)
					_, errAtoll := conn.Do(reset...)
					_, errRedis := redis.Conn.Do(reset...)
					if err := errors.Join(err, errAtoll, errRedis); err != nil {
						t.Fatal(err)
					}
				}
				keyPool = keys
				if _, err := conn.Do([]string{"DBSIZE"}); err != nil { // This waits until the session has seen the split.
					t.Fatal(err)
				}
				rapid.Check(t, func(t *rapid.T) { o.check(t, f.gen) })
				refused += redis.skipped
			})
		}
	}
	t.Logf("%d pipelines without a difference, with %d splits; %d requests were refused", total, splits, refused)
}

// splitEvery is the number of pipelines between two splits.
const splitEvery = 25

// recordingConn remembers its last pipeline.
type recordingConn struct {
	compare.Conn
	commands [][]string
	replies  []compare.Value
}

func (c *recordingConn) Do(commands ...[]string) (_ []compare.Value, err error) {
	c.commands = commands
	c.replies, err = doWithWholeScans(c.Conn, commands)
	return c.replies, err
}

// doWithWholeScans sends a pipeline, and follows each SCAN by type to its end. The generators expect one call to cover their few
// keys, but a call visits only one shard.
func doWithWholeScans(c compare.Conn, commands [][]string) ([]compare.Value, error) {
	i := slices.IndexFunc(commands, func(args []string) bool { return args[0] == "SCAN" && slices.Contains(args, "TYPE") })
	if i < 0 {
		return c.Do(commands...)
	}
	replies, err := c.Do(commands[:i+1]...)
	if err != nil {
		return nil, err
	}
	for scan := replies[i].List; len(scan) == 2 && scan[0].Text != "0"; {
		next, err := c.Do(append([]string{"SCAN", scan[0].Text}, commands[i][2:]...))
		if err != nil || len(next[0].List) != 2 {
			return nil, errors.Join(fmt.Errorf("the scan continued with %v", next), err)
		}
		scan[0], scan[1].List = next[0].List[0], append(scan[1].List, next[0].List[1].List...)
	}
	rest, err := doWithWholeScans(c, commands[i+1:])
	return append(replies, rest...), err
}

// skippingConn is a connection to Redis that repeats Atoll's refusals of the same pipeline, in place of executing those requests.
type skippingConn struct {
	compare.Conn
	atoll   *recordingConn
	inspect compare.Conn // Never in a transaction.
	skipped int
}

func (c *skippingConn) Do(commands ...[]string) ([]compare.Value, error) {
	if !slices.EqualFunc(commands, c.atoll.commands, slices.Equal) {
		return c.Conn.Do(commands...)
	}
	sent, inMulti := slices.Clone(commands), false
	var refused []int
	for i, r := range c.atoll.replies {
		name := strings.ToUpper(commands[i][0])
		inMulti = (inMulti || name == "MULTI") && name != "EXEC" && name != "DISCARD"
		if r.Kind != '-' || !strings.Contains(r.Text, "CROSSSLOT") && !strings.Contains(r.Text, "sharded namespace") {
			continue
		}
		if !inMulti && !c.mayRefuse(name, commands[i]) {
			return nil, fmt.Errorf("%q was refused: %s", commands[i], r.Text)
		}
		if refused, sent[i] = append(refused, i), []string{"REFUSED"}; name == "EXEC" { // An unknown command aborts a transaction too.
			sent[i] = []string{"DISCARD"}
		}
	}
	replies, err := c.Conn.Do(sent...)
	if err != nil {
		return nil, err
	}
	for _, i := range refused {
		replies[i] = c.atoll.replies[i]
	}
	if c.skipped += len(refused); len(refused) > 0 { // A refused request may have cached its script.
		_, errAtoll := c.atoll.Conn.Do([]string{"SCRIPT", "FLUSH"})
		_, errRedis := c.Conn.Do([]string{"SCRIPT", "FLUSH"})
		err = errors.Join(errAtoll, errRedis)
	}
	return replies, err
}

// mayRefuse reports whether the manual lets shards refuse a command outside a transaction. Redis says what its keys are.
func (c *skippingConn) mayRefuse(name string, args []string) bool {
	switch name {
	case "MGET", "MSET", "DEL", "UNLINK", "EXISTS", "TOUCH":
		return false
	case "SWAPDB", "EXEC", "WATCH", "EVAL", "EVAL_RO", "EVALSHA", "EVALSHA_RO", "SORT", "SORT_RO": // They may use other keys than their arguments.
		return true
	}
	r, err := c.inspect.Do(append([]string{"COMMAND", "GETKEYS"}, args...))
	if err != nil || r[0].Kind == '-' { // A malformed call may get either error.
		return err == nil && strings.Contains(r[0].Text, "Invalid arguments")
	}
	slot := func(key compare.Value) int { return hashslot.Of([]byte(key.Text)) }
	return slices.ContainsFunc(r[0].List, func(key compare.Value) bool { return slot(key) != slot(r[0].List[0]) })
}
