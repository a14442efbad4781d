package released

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// TestUpgradeDrain follows the manual's steps for an upgrade, with `node drain` before each stop, and drains through metadata nodes of both programs.
func TestUpgradeDrain(t *testing.T) {
	if !*upgrades {
		t.Skip("needs -upgrade: it builds the released programs")
	}
	forEachRelease(t, func(t *testing.T, r release) {
		m := newMixed(t, r.build(t), r.format)
		m.replace(m.meta[0], m.meta[1], "meta-1")
		for _, leader := range []string{"meta-0", "meta-1"} { // the released program, then the current one
			for _, through := range m.meta[:2] {
				m.lead(leader)
				for _, id := range []string{"data-0", "data-1"} {
					m.drain(through, id)
					if _, stderr, err := through.CLI("node", "drain", id, "--undo"); err != nil {
						t.Errorf("node drain %s --undo: %v\n%s", id, err, stderr)
					}
				}
			}
		}
		m.lead("meta-0")
		m.meta[1].RetryUntil("showing the group", func(context.Context) error { // it queries a leader that runs the released program
			if _, stderr, err := m.meta[1].CLI("group", "status"); err != nil {
				return errors.New(stderr)
			}
			return nil
		})
		m.replace(m.meta[1], m.data[1], "data-1")
		m.replace(m.meta[1], m.data[0], "data-0")
		m.replace(m.meta[1], m.meta[0], "meta-0")
		m.replace(m.meta[0], m.meta[2], "meta-2")
	})
}

// replace drains a node, restarts it with the current program, and waits until it is ready.
func (m *mixed) replace(through, p *cluster.Process, id string) {
	m.t.Helper()
	m.drain(through, id)
	p.Stop()
	p.Program = ""
	p.Restart()
}

// drain requires that `node drain` succeeds, and names another node as the leader or primary. A switchover is aborted if a node stalls for
// a second. The command reports that, and drain then retries, as an operator would.
func (m *mixed) drain(through *cluster.Process, id string) {
	m.t.Helper()
	through.RetryUntil("draining "+id, func(context.Context) error {
		stdout, stderr, err := through.CLI("node", "drain", id, "-o", "json")
		if strings.Contains(stderr, "was given up") {
			return errors.New(stderr)
		}
		var leads struct {
			Primary string `json:"primary"`
			Leader  string `json:"leader_id"`
		}
		err = errors.Join(err, json.Unmarshal([]byte(stdout), &leads))
		if now := leads.Primary + leads.Leader; err != nil || now == id || now == "" {
			m.t.Errorf("node drain %s through meta-%d: %v\n%s%s", id, slices.Index(m.meta, through), err, stdout, stderr)
		}
		return nil
	})
}
