package cluster

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

// RedisArgs splits a command at its spaces.
func RedisArgs(line string) (args []any) {
	for word := range strings.FieldsSeq(line) {
		args = append(args, word)
	}
	return args
}

// Reply runs a command on a new connection, and returns its reply or its error as text.
func (p *Process) Reply(token, command string) string {
	reply, err := p.Do(p.T.Context(), token, RedisArgs(command)...)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(reply)
}

// Answers checks that the reply to a command, or its error, begins with want.
func (p *Process) Answers(token, line, want string) {
	p.T.Helper()
	if got := p.Reply(token, line); !strings.HasPrefix(got, want) {
		p.T.Errorf("%.200s with the token %s answers %s, want %s", line, token, got, want)
	}
}

// RequireReplies takes pairs of a command and its exact reply.
func (p *Process) RequireReplies(token string, pairs ...string) {
	p.T.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if got := p.Reply(token, pair[0]); got != pair[1] {
			p.T.Fatalf("%s: got %q, want %q", pair[0], got, pair[1])
		}
	}
}

// AwaitReply repeats a command until its reply is want.
func (p *Process) AwaitReply(token, command, want string) {
	p.T.Helper()
	p.RetryUntil(fmt.Sprintf("answering %s with %.100s", command, want), func(context.Context) error {
		if got := p.Reply(token, command); got != want {
			return fmt.Errorf("it answers %q", got)
		}
		return nil
	})
}

// AwaitValue waits until a node answers GET with a value.
func (p *Process) AwaitValue(token, key, want string) {
	p.T.Helper()
	p.AwaitReply(token, "GET "+key, want)
}

// WantLoading checks that the node refuses to read with LOADING.
func (p *Process) WantLoading() {
	p.T.Helper()
	if got, err := p.Do(p.T.Context(), "", "GET", "precious"); err == nil || !strings.HasPrefix(err.Error(), "LOADING") {
		p.T.Errorf("GET answered %v, %v, want LOADING", got, err)
	}
}

// WantRefused checks that a token is refused with WRONGPASS. what describes the token.
func WantRefused(t *testing.T, p *Process, what, token string) {
	t.Helper()
	if _, err := p.Do(t.Context(), token, "DBSIZE"); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("%s: %v, want WRONGPASS", what, err)
	}
}

// CommandSender is a go-redis client, or one of its connections.
type CommandSender interface {
	Do(ctx context.Context, args ...any) *redis.Cmd
}

// AnswersWith checks that the reply to a command equals want, or that its error begins with want.
func AnswersWith(t *testing.T, c CommandSender, want string, args ...any) {
	t.Helper()
	got, err := c.Do(t.Context(), args...).Result()
	matches := fmt.Sprint(got) == want
	if err != nil {
		got = err
		matches = strings.HasPrefix(err.Error(), want)
	}
	if !matches {
		t.Errorf("%q answered %v, want %s", args, got, want)
	}
}

// SingleConnection returns a client that has a single connection and never retries.
func (p *Process) SingleConnection(token string) *redis.Client {
	p.T.Helper()
	return p.Redis(token, func(o *redis.Options) { o.MaxRetries, o.PoolSize = -1, 1 })
}

// InfoField returns a number of INFO.
func InfoField(t *testing.T, c *redis.Client, name string) int64 {
	t.Helper()
	text, err := c.Info(t.Context(), "everything").Result()
	Must(t, err)
	_, rest, _ := strings.Cut(text, "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	n, err := strconv.ParseInt(value, 10, 64)
	Must(t, err)
	return n
}

// InfoNumber returns a numeric field of INFO.
func InfoNumber(t *testing.T, p *Process, token, field string) uint64 {
	t.Helper()
	text, err := p.Do(t.Context(), token, "INFO")
	Must(t, err)
	m := regexp.MustCompile(`(?m)^` + field + `:(\d+)`).FindStringSubmatch(fmt.Sprint(text))
	if m == nil {
		t.Fatalf("no %s in INFO", field)
	}
	n, err := strconv.ParseUint(m[1], 10, 64)
	Must(t, err)
	return n
}
