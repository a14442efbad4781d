package compare

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
)

// Transcripts runs every file in dir against connections that open makes, one for each file, to an empty
// server. A file is a list of
//
//	do [resp3] [sort[=n]]
//	SET key "a value\x00"
//	GET key
//	----
//	OK
//	"a value\x00"
//
// where all commands of a block are sent as one pipeline. With resp3 they are sent after HELLO 3; with sort,
// replies that are aggregates are compared as sets of elements, or of n neighbours each. A TTL may be smaller
// by the time that its block took, so the same block has to set the expiry. With a move before each command a file takes
// minutes, so a key that must not expire needs a TTL of hours.
//
// A script of several lines is loaded by a block of its own. In the rest of the file, its name stands for its SHA:
//
//	script add
//	local n = redis.call('INCRBY', KEYS[1], ARGV[1])
//	return n
//	----
//	"f1f5b0dee8ff1a0e5cbaf4c0d51ee24c1b0f0c3d"
//
//	do
//	EVALSHA add 1 key 5
//	----
//	(integer) 5
//
// To write the replies of a real server into the files: ATOLL_LONG=1 go test ./datanode/command/family -run
// TestTranscripts/redis -rewrite
func Transcripts(t *testing.T, dir string, open func(t *testing.T) Conn) {
	walkTranscripts(t, dir, open, false)
}

// ExactTranscripts is Transcripts for a server whose clock is frozen, so every TTL must be exactly the expected one.
func ExactTranscripts(t *testing.T, dir string, open func(t *testing.T) Conn) {
	walkTranscripts(t, dir, open, true)
}

func walkTranscripts(t *testing.T, dir string, open func(t *testing.T) Conn, exactTTL bool) {
	datadriven.Walk(t, dir, func(t *testing.T, path string) {
		c := open(t)
		proto := 2
		scripts := make(map[string]string)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "do":
			case "script":
				return load(t, d, c, scripts)
			default:
				d.Fatalf(t, "unknown verb %s", d.Cmd)
			}
			want := 2
			if d.HasArg("resp3") {
				want = 3
			}
			if want != proto {
				proto = want
				if _, err := c.Do([]string{"HELLO", strconv.Itoa(proto)}); err != nil {
					d.Fatalf(t, "HELLO %d: %v", proto, err)
				}
			}
			group := 0
			for _, arg := range d.CmdArgs {
				if arg.Key == "sort" {
					group = 1
					if len(arg.Vals) > 0 {
						arg.Scan(t, 0, &group)
					}
				}
			}
			return transcript(t, d, c, group, scripts, exactTTL)
		})
	})
}

// load loads a block's script, and records its SHA under the name in the block's argument.
func load(t *testing.T, d *datadriven.TestData, c Conn, scripts map[string]string) string {
	if len(d.CmdArgs) != 1 {
		d.Fatalf(t, "a script has one name")
	}
	replies, err := c.Do([]string{"SCRIPT", "LOAD", d.Input})
	if err != nil {
		d.Fatalf(t, "%v", err)
	}
	scripts[d.CmdArgs[0].Key] = replies[0].Text
	return fmt.Sprintln(replies[0])
}

func transcript(t *testing.T, d *datadriven.TestData, c Conn, group int, scripts map[string]string, exactTTL bool) string {
	var commands [][]string
	for line := range strings.Lines(d.Input) {
		words, err := Split(strings.TrimSpace(line))
		if err != nil {
			d.Fatalf(t, "%s: %v", line, err)
		}
		if len(words) > 1 && strings.HasPrefix(strings.ToUpper(words[0]), "EVALSHA") {
			if sha, ok := scripts[words[1]]; ok {
				words[1] = sha
			}
		}
		commands = append(commands, words)
	}
	began := time.Now()
	replies, err := c.Do(commands...)
	took := time.Since(began)
	if err != nil {
		d.Fatalf(t, "%v", err)
	}
	var b strings.Builder
	for i, reply := range replies {
		if expected, ok := strings.CutPrefix(d.Expected, b.String()); ok && !exactTTL && strings.EqualFold(commands[i][0], "TTL") {
			reply = unaged(reply, expected, took)
		}
		if group > 0 {
			reply = reply.Sorted(group)
		}
		fmt.Fprintln(&b, reply)
	}
	return b.String()
}

// unaged tolerates a TTL reply that is smaller than expected because time has passed. took is the duration of the
// transcript's block of commands. If took explains the difference, unaged returns the expected TTL, and otherwise the
// reply. Servers round TTLs to seconds, so a block that takes less than 499 ms must match exactly.
func unaged(reply Value, expected string, took time.Duration) Value {
	var want int64
	if _, err := fmt.Sscanf(expected, "(integer) %d", &want); err != nil {
		return reply
	}
	passed := int64((took + time.Millisecond).Round(time.Second) / time.Second)
	if got, err := strconv.ParseInt(reply.Text, 10, 64); err == nil && got >= 0 && got < want && want-got <= passed {
		reply.Text = strconv.FormatInt(want, 10)
	}
	return reply
}

// Split splits a line into words. A word in double quotes is parsed as a Go string literal.
func Split(line string) ([]string, error) {
	var words []string
	for line = strings.TrimLeft(line, " "); line != ""; line = strings.TrimLeft(line, " ") {
		if line[0] != '"' {
			word, rest, _ := strings.Cut(line, " ")
			words, line = append(words, word), rest
			continue
		}
		quoted, err := strconv.QuotedPrefix(line)
		if err != nil {
			return nil, err
		}
		word, err := strconv.Unquote(quoted)
		if err != nil {
			return nil, err
		}
		words, line = append(words, word), line[len(quoted):]
	}
	return words, nil
}
