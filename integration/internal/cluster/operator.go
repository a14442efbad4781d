package cluster

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// CommandSucceeds is like MustCLI, but allows notes and warnings on stderr.
func (p *Process) CommandSucceeds(args ...string) (stdout string) {
	p.T.Helper()
	return p.CommandNotes("", args...)
}

// CommandNotes requires that an atoll command succeeds, with want on stderr.
func (p *Process) CommandNotes(want string, args ...string) (stdout string) {
	p.T.Helper()
	stdout, stderr, err := p.CLI(args...)
	if err != nil || !strings.Contains(stderr, want) {
		p.T.Fatalf("%q ends with %v, want success with %q:\n%s%s", args, err, want, stdout, stderr)
	}
	return stdout
}

// CommandFails requires that an atoll command fails, with want on stderr.
func (p *Process) CommandFails(want string, args ...string) (stdout string) {
	p.T.Helper()
	stdout, stderr, err := p.CLI(args...)
	if err == nil || !strings.Contains(stderr, want) {
		p.T.Fatalf("%q ends with %v, want a failure with %q:\n%s%s", args, err, want, stdout, stderr)
	}
	return stdout
}

// RequireExit runs an atoll command, which must end with an exit code and have a text in its stderr.
func (p *Process) RequireExit(command string, code int, want string) (stdout string) {
	p.T.Helper()
	stdout, stderr, err := p.CLI(strings.Fields(command)...)
	if ExitCode(err) != code || !strings.Contains(stderr, want) {
		p.T.Fatalf("atoll %s: %v, want exit code %d and %q\n%s%s", command, err, code, want, stdout, stderr)
	}
	return stdout
}

// CLIPrints checks that a command succeeds with output that matches a pattern, and returns the submatches.
func (p *Process) CLIPrints(pattern string, args ...string) []string {
	p.T.Helper()
	out := p.MustCLI(args...)
	match := regexp.MustCompile(pattern).FindStringSubmatch(out)
	if match == nil {
		p.T.Fatalf("%v printed %s", args, out)
	}
	return match
}

// AwaitOutput waits until a command prints a match of a pattern, and returns the groups of the match.
func (p *Process) AwaitOutput(pattern string, args ...string) (groups []string) {
	p.T.Helper()
	began := time.Now()
	p.RetryUntil(fmt.Sprintf("%v prints %s", args, pattern), func(context.Context) error {
		if Simulated() { // A command costs more than the simulated time between two, so a long wait has fewer of them.
			time.Sleep(min(time.Since(began)/4, 500*time.Millisecond))
		}
		stdout, stderr, err := p.CLI(args...)
		groups = regexp.MustCompile(pattern).FindStringSubmatch(stdout)
		if err == nil && groups == nil {
			err = fmt.Errorf("it prints %s%s", stdout, stderr)
		}
		return err
	})
	return groups
}

// CreateReplicated creates a namespace with `replicated` durability, and returns its token.
func (p *Process) CreateReplicated(name string) string {
	p.T.Helper()
	secret := "secret-of-the-namespace-" + name
	p.AwaitOutput("", "ns", "create", name, "--durability", "replicated", "--secret", secret, "--idempotency-key", "the-creation-of-"+name)
	return secret
}

// CreateCache creates a namespace with an eviction policy and one hard limit, and returns its token.
func CreateCache(t *testing.T, p *Process, in adminapi.CreateNamespace, limit string, hard uint64) string {
	t.Helper()
	in.Limits = map[string]adminapi.SetLimit{limit: {Hard: hard}}
	return p.CreateNamespaceWith(in)
}

// ForceFailover makes a node the primary with --accept-loss, which must not claim that nothing was lost.
func (p *Process) ForceFailover(id string) {
	p.T.Helper()
	p.RequireExit("group set-primary 1 "+id+" --accept-loss", 0, "the number of lost writes is unknown")
}

// MoveAndWait moves a namespace once the groups are ready for it, and checks that the metadata names the new owner.
func (meta *Process) MoveAndWait(name string, to uint32, flags ...string) {
	meta.T.Helper()
	args := append([]string{"ns", "move", name, "--to", fmt.Sprint(to)}, flags...)
	meta.AwaitOutput(name, append(args, "--dry-run")...)
	meta.MustCLI(args...)
	if ns, err := meta.Admin().Namespace(meta.T.Context(), name); ns.Group != to {
		meta.T.Fatalf("after its move, %s is in group %d: %v", name, ns.Group, err)
	}
}

// KillAndVerify kills each node that still runs, and checks its data directory offline.
func KillAndVerify(nodes ...*Process) {
	for _, p := range nodes {
		p.T.Helper()
		p.Kill()
		if found := p.VerifyDataDir().Findings; len(found) > 0 {
			p.T.Errorf("debug verify finds %+v in %s", found, p.Dir)
		}
	}
}

// KillAndVerifyStores kills the groups' data nodes, and recounts their rows.
func KillAndVerifyStores(groups ...*Group) {
	for _, g := range groups {
		KillAndVerify(g.Nodes...)
	}
}
