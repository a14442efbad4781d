package cluster

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// AwaitAccepted polls get until ok accepts its result, and returns that result.
func AwaitAccepted[T any](p *Process, what string, get func(context.Context) (T, error), ok func(T) bool) (result T) {
	p.T.Helper()
	p.RetryUntil(what, func(ctx context.Context) (err error) {
		result, err = get(ctx)
		if err == nil && !ok(result) {
			err = fmt.Errorf("got %+v", result)
		}
		return err
	})
	return result
}

// AwaitMoves waits until ok accepts the latest moves of all namespaces, and returns them.
func (meta *Process) AwaitMoves(what string, ok func([]adminapi.Move) bool) []adminapi.Move {
	meta.T.Helper()
	admin := meta.Admin()
	return AwaitAccepted(meta, what, func(ctx context.Context) ([]adminapi.Move, error) { return admin.Moves(ctx, adminapi.AllMoves()) }, ok)
}

// AwaitTombstones waits until the metadata lists at most that many deleted namespaces.
func (meta *Process) AwaitTombstones(count int) {
	admin := meta.Admin()
	meta.RetryUntil("removing the tombstones", func(ctx context.Context) error {
		list, err := admin.DeletedNamespaces(ctx)
		if len(list) > count {
			return fmt.Errorf("%d namespaces are deleted", len(list))
		}
		return err
	})
}

// AwaitProblems waits until the cluster's problems, one "code subject: summary; action" a line, match a pattern.
func (p *Process) AwaitProblems(pattern string) (text string) {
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

// AwaitStatusProblem waits until `atoll status` lists a problem that matches pattern, followed by advice.
func (p *Process) AwaitStatusProblem(pattern string) {
	p.T.Helper()
	p.AwaitOutput(`(?m)^- `+pattern+`.*\n  what to do: \S`, "status")
}

// AwaitHealthy waits until `atoll status --check` reports no problems.
func (p *Process) AwaitHealthy() {
	p.T.Helper()
	p.AwaitOutput(`^OK: no problems\n\nCLUSTER `, "status", "--check")
}

// WantMetric checks that a whole line of the metrics at addr matches a pattern.
func (p *Process) WantMetric(addr, pattern string) {
	p.T.Helper()
	text, err := HTTPGet(p.T.Context(), "http://"+addr+"/metrics")
	if err != nil || !regexp.MustCompile(`(?m)^`+pattern+`$`).MatchString(text) {
		p.T.Errorf("no metric matches %s: %v", pattern, err)
	}
}

// WantProblem checks that err is a problem of the admin API with this code, and with text in its detail.
func WantProblem(t *testing.T, err error, code, text string) {
	t.Helper()
	if p, ok := errors.AsType[*adminapi.Problem](err); !ok || p.Code() != code || !strings.Contains(p.Detail, text) {
		t.Errorf("got %v, want %s with %q", err, code, text)
	}
}
