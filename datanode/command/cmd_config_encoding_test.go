package command_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
)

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
