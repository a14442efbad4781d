package integration

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
)

// simulatedAndReal runs body in simulation, and then with real processes in the tiers that realTiers doesn't skip.
func simulatedAndReal(t *testing.T, realTiers func(testing.TB), body func(*testing.T)) {
	t.Run("simulation", func(t *testing.T) { simulation.Run(t, body) })
	t.Run("real processes", func(t *testing.T) {
		realTiers(t)
		body(t)
	})
}

// redisArgs splits a command at its spaces.
func redisArgs(line string) (args []any) {
	for word := range strings.FieldsSeq(line) {
		args = append(args, word)
	}
	return args
}

// answers checks that the reply to a command, or its error, begins with want.
func answers(p *cluster.Process, token, line, want string) {
	p.T.Helper()
	if got := replyTo(p, token, line); !strings.HasPrefix(got, want) {
		p.T.Errorf("%.200s with the token %s answers %s, want %s", line, token, got, want)
	}
}

// commandSucceeds is like MustCLI, but allows notes and warnings on stderr.
func commandSucceeds(p *cluster.Process, args ...string) (stdout string) {
	p.T.Helper()
	return commandNotes(p, "", args...)
}

// commandNotes requires that an atoll command succeeds, with want on stderr.
func commandNotes(p *cluster.Process, want string, args ...string) (stdout string) {
	p.T.Helper()
	stdout, stderr, err := p.CLI(args...)
	if err != nil || !strings.Contains(stderr, want) {
		p.T.Fatalf("%q ends with %v, want success with %q:\n%s%s", args, err, want, stdout, stderr)
	}
	return stdout
}

// commandFails requires that an atoll command fails, with want on stderr.
func commandFails(p *cluster.Process, want string, args ...string) (stdout string) {
	p.T.Helper()
	stdout, stderr, err := p.CLI(args...)
	if err == nil || !strings.Contains(stderr, want) {
		p.T.Fatalf("%q ends with %v, want a failure with %q:\n%s%s", args, err, want, stdout, stderr)
	}
	return stdout
}

// killAndVerify kills each node that still runs, and checks its data directory offline.
func killAndVerify(nodes ...*cluster.Process) {
	for _, p := range nodes {
		p.T.Helper()
		p.Kill()
		if found := p.VerifyDataDir().Findings; len(found) > 0 {
			p.T.Errorf("debug verify finds %+v in %s", found, p.Dir)
		}
	}
}

// untilOutput waits until a command prints a match of a pattern, and returns the groups of the match.
func untilOutput(p *cluster.Process, pattern string, args ...string) (groups []string) {
	p.T.Helper()
	p.RetryUntil(fmt.Sprintf("%v prints %s", args, pattern), func(context.Context) error {
		stdout, stderr, err := p.CLI(args...)
		groups = regexp.MustCompile(pattern).FindStringSubmatch(stdout)
		if err == nil && groups == nil {
			err = fmt.Errorf("it prints %s%s", stdout, stderr)
		}
		return err
	})
	return groups
}

func wantMetric(p *cluster.Process, addr, pattern string) {
	p.T.Helper()
	text, err := cluster.HTTPGet(p.T.Context(), "http://"+addr+"/metrics")
	if err != nil || !regexp.MustCompile(`(?m)^`+pattern+`$`).MatchString(text) {
		p.T.Errorf("no metric matches %s: %v", pattern, err)
	}
}

// awaitProblems waits until the cluster's problems, one "code subject: summary; action" a line, match a pattern.
func awaitProblems(p *cluster.Process, pattern string) (text string) {
	p.T.Helper()
	admin := p.Admin()
	p.RetryUntil("having the problems "+pattern, func(ctx context.Context) error {
		d, err := admin.Problems(ctx)
		var lines []string
		for _, one := range d.Problems {
			lines = append(lines, fmt.Sprintf("%s %s: %s; %s", one.Code, one.Subject, one.Summary, one.Action))
		}
		text = strings.Join(lines, "\n")
		if err == nil && !regexp.MustCompile(pattern).MatchString(text) {
			err = fmt.Errorf("they are\n%s", text)
		}
		return err
	})
	return text
}

// number returns a numeric field of INFO.
func number(t *testing.T, p *cluster.Process, token, field string) uint64 {
	t.Helper()
	text, err := p.Do(t.Context(), token, "INFO")
	cluster.Must(t, err)
	m := regexp.MustCompile(`(?m)^` + field + `:(\d+)`).FindStringSubmatch(fmt.Sprint(text))
	if m == nil {
		t.Fatalf("no %s in INFO", field)
	}
	n, err := strconv.ParseUint(m[1], 10, 64)
	cluster.Must(t, err)
	return n
}
