package command_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// TestAppendFsyncFollowsDurability: people who come from Redis check this setting to see whether writes are fsynced.
func TestAppendFsyncFollowsDurability(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for durability, want := range map[atollpb.Durability]string{
		atollpb.Durability_DURABILITY_ASYNC:      "everysec",
		atollpb.Durability_DURABILITY_LOCAL:      "always",
		atollpb.Durability_DURABILITY_REPLICATED: "everysec",
		atollpb.Durability_DURABILITY_DURABLE:    "always",
	} {
		exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = durability })
		exectest.Expect(t, b, s, "CONFIG GET appendfsync", fmt.Sprintf("*2\r\n$11\r\nappendfsync\r\n$%d\r\n%s", len(want), want))
	}
}

var unequalLimits = datatype.Limits{
	Hash: datatype.Limit{Members: 5, Bytes: 100}, List: datatype.Limit{Members: 6, Bytes: 200},
	Set: datatype.Limit{Members: 7, Bytes: 300}, ZSet: datatype.Limit{Members: 8, Bytes: 400},
}

// TestPackedSettings: the member limit that CONFIG GET reports for a type is the point at which its encoding changes, as in Redis.
func TestPackedSettings(t *testing.T) {
	redis, atoll := compare.Redis(t)(), exectest.NewMemoryServer(t, unequalLimits)
	for _, of := range []struct {
		setting, old string
		most         int
		add          []string // the test appends a number
		theirs       bool     // Redis 7.0 has the same encodings
	}{
		{"hash-max-listpack-entries", "hash-max-ziplist-entries", 5, []string{"HSET", "h", "f"}, true},
		{"list-max-listpack-size", "list-max-ziplist-size", 6, []string{"RPUSH", "l"}, false},
		{"set-max-intset-entries", "set-max-listpack-entries", 7, []string{"SADD", "s"}, true},
		{"zset-max-listpack-entries", "zset-max-ziplist-entries", 8, []string{"ZADD", "z"}, true},
	} {
		for _, name := range []string{of.setting, of.old} {
			if got := exectest.Ask(t, atoll, "CONFIG", "GET", name); len(got.List) != 2 || got.List[0].Text != name || got.List[1].Text != strconv.Itoa(of.most) {
				t.Errorf("CONFIG GET %s answered %v", name, got)
			}
		}
		exectest.Ask(t, redis, "CONFIG", "SET", of.setting, strconv.Itoa(of.most))
		first := ""
		for i := 1; i <= of.most+1; i++ {
			words := append(of.add[:len(of.add):len(of.add)], strconv.Itoa(i))
			if of.add[0] == "HSET" {
				words[2] += words[3]
			} else if of.add[0] == "ZADD" {
				words = append(words, "m"+words[2])
			}
			exectest.Ask(t, atoll, words...)
			exectest.Ask(t, redis, words...)
			form := exectest.Ask(t, atoll, "OBJECT", "ENCODING", of.add[1])
			if i == 1 {
				first = form.Text
			}
			if (form.Text == first) != (i <= of.most) {
				t.Errorf("%s with %d members is a %s", of.add[1], i, form.Text)
			}
			if want := exectest.Ask(t, redis, "OBJECT", "ENCODING", of.add[1]); of.theirs && want.Text != form.Text {
				t.Errorf("%s with %d members is a %s, in Redis a %s", of.add[1], i, form.Text, want.Text)
			}
		}
	}
}

// TestPackedSizes is like TestPackedSettings for the byte limit. Redis applies it to each member, Atoll to all members together.
func TestPackedSizes(t *testing.T) {
	redis, atoll := compare.Redis(t)(), exectest.NewMemoryServer(t, unequalLimits)
	for _, of := range []struct {
		settings []string
		most     int
		add      []string // the test appends a member
	}{
		{[]string{"hash-max-listpack-value", "hash-max-ziplist-value"}, 100, []string{"HSET", "h", "f"}},
		{nil, 200, []string{"RPUSH", "l"}},
		{[]string{"set-max-listpack-value"}, 300, []string{"SADD", "s"}}, // since Redis 7.2
		{[]string{"zset-max-listpack-value", "zset-max-ziplist-value"}, 400, []string{"ZADD", "z", "1"}},
	} {
		for _, name := range of.settings {
			if got := exectest.Ask(t, atoll, "CONFIG", "GET", name); len(got.List) != 2 || got.List[0].Text != name || got.List[1].Text != strconv.Itoa(of.most) {
				t.Errorf("CONFIG GET %s answered %v", name, got)
			}
		}
		theirs := len(of.settings) == 2
		if theirs {
			exectest.Ask(t, redis, "CONFIG", "SET", of.settings[0], strconv.Itoa(of.most))
		}
		for _, size := range []int{of.most - 20, of.most + 1} {
			words := append(of.add[:len(of.add):len(of.add)], strings.Repeat("m", size))
			exectest.Ask(t, atoll, words...)
			got := exectest.Ask(t, atoll, "OBJECT", "ENCODING", of.add[1]).Text
			if (got == "listpack") != (size <= of.most) {
				t.Errorf("%s with a member of %d bytes is a %s", of.add[1], size, got)
			}
			if exectest.Ask(t, redis, words...); theirs && exectest.Ask(t, redis, "OBJECT", "ENCODING", of.add[1]).Text != got {
				t.Errorf("%s with a member of %d bytes is a %s, and not in Redis", of.add[1], size, got)
			}
		}
	}
}

// TestConfigSetAsRedis compares an admin's replies with those of redis-server. The transcripts can't, because they use tenant sessions.
func TestConfigSetAsRedis(t *testing.T) {
	redis := compare.Redis(t)()
	m := &exectest.MemoryServer{TB: t, Bench: commandtest.New(t)}
	m.Session = m.Bench.Session(t, commandtest.AdminSecret)
	for _, line := range []string{
		"CONFIG SET a b", "CONFIG SET a b c", "CONFIG SET slowlog-max-len -1", "CONFIG SET slowlog-max-len x",
		"CONFIG SET slowlog-log-slower-than -2", "CONFIG SET slowlog-log-slower-than 1x", "CONFIG SET SLOWLOG-max-len 1 slowlog-MAX-len 2",
		"CONFIG SET latency-monitor-threshold -1", "CONFIG SET latency-monitor-threshold x",
		"CONFIG SET slowlog-max-len 5 databases 3", "CONFIG GET slowlog-max-len",
		"CONFIG SET slowlog-max-len 5 foo 3", "CONFIG GET slowlog-max-len",
		"CONFIG SET slowlog-max-len 7 latency-monitor-threshold 5", "CONFIG GET slowlog-max-len latency-monitor-threshold",
		"CONFIG SET slowlog-log-slower-than -1", "CONFIG GET slowlog-log-slower-than", "CONFIG REWRITE",
		"CONFIG SET slowlog-max-len +5", "CONFIG SET slowlog-max-len 010", "CONFIG SET maxclients 0", "CONFIG SET maxclients 4294967296", "CONFIG SET maxclients x",
		"CONFIG SET timeout -1", "CONFIG SET timeout 2147483648", "CONFIG SET timeout 1.5", "CONFIG SET maxmemory-clients -1", "CONFIG SET maxmemory-clients 20.5mb",
		"CONFIG SET databases 3 foo 1", "CONFIG SET foo 1 databases 3", "CONFIG SET timeout x databases 3", "CONFIG SET timeout 1 TIMEOUT x", "CONFIG SET timeout x maxclients y", "CONFIG SET timeout 3 timeout 3 foo 1",
		"CONFIG SET maxclients 77 timeout 2147483647 maxmemory-clients 20mb", "CONFIG GET maxclients timeout maxmemory-clients", "CONFIG SET maxclients 78 timeout 5 maxmemory-clients x",
		"CONFIG GET max*clients timeout", "CONFIG SET maxmemory-clients 30M", "CONFIG GET maxmemory-clients", "CONFIG SET MAXMEMORY-clients 1gb timeout 0", "CONFIG GET maxmemory-clients timeout",
		"CONFIG SET maxmemory-clients 20000000b", "CONFIG GET maxmemory-clients",
		"SHUTDOWN foo", "SHUTDOWN ABORT", "SHUTDOWN SAVE NOSAVE", "SHUTDOWN ABORT NOW",
		"BGSAVE x", "BGSAVE SCHEDULE x", "LASTSAVE x", "ROLE x", "MONITOR x",
	} {
		words := strings.Fields(line)
		want, err := redis.Do(words)
		if err != nil {
			t.Fatal(err)
		}
		got, err := m.Do(words)
		if err != nil {
			t.Fatal(err)
		}
		if fmt.Sprint(got[0].Sorted(2)) != fmt.Sprint(want[0].Sorted(2)) {
			t.Errorf("%s answered\n%v\nRedis answers\n%v", line, got[0], want[0])
		}
	}
}
