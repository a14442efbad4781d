package integration

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// forcePromotion promotes a node with --accept-loss, which must not claim that nothing was lost.
func (p *process) forcePromotion(id string) {
	p.t.Helper()
	if _, stderr, err := p.cli("group", "promote", "1", id, "--accept-loss"); err != nil || !strings.Contains(stderr, "the loss is unknown") {
		p.t.Fatalf("the promotion of %s: %v, %s", id, err, stderr)
	}
}

// A replica that lacks replicated writes is refused while the one that has them is silent.
func TestPromoteBesideASilentReplica(t *testing.T) {
	t.Parallel()
	g := startMembers(t, 3)
	meta := g.meta
	token := meta.createReplicated("orders")
	g.settled()
	meta.keepPrimary()
	meta.handTo(g.ids[0])
	g.await("seeing all members in sync", func(s adminapi.GroupStatus) bool { return len(s.InSync) == 3 })
	primary, better, worse := g.nodes[0], g.nodes[1], g.nodes[2]
	worse.kill()
	g.await("without the third node", func(s adminapi.GroupStatus) bool { return !slices.Contains(s.InSync, g.ids[2]) })
	for i := range 72 {
		primary.until("writing", func(ctx context.Context) error { _, err := primary.do(ctx, token, "SET", i, "v"); return err })
	}
	primary.kill()
	better.kill()
	worse.start()
	g.await("with only the third node live", func(s adminapi.GroupStatus) bool {
		return !slices.ContainsFunc(s.Members, func(m adminapi.GroupMember) bool {
			return m.ID == g.ids[2] && m.State != "serving" || m.ID != g.ids[2] && m.State != "silent"
		})
	})

	refusal := regexp.MustCompile(`node "` + g.ids[1] + `" is silent.*last report, \d.* ago.*replicated and durable writes are at stake.*--insist`)
	for _, args := range [][]string{{"--accept-loss"}, {"--accept-loss", g.ids[2]}} {
		meta.until("refusing the worse replica", func(context.Context) error { // for another reason while its report is late
			_, stderr, err := meta.cli(append([]string{"group", "promote"}, args...)...)
			if err == nil {
				t.Fatalf("group promote %v took the worse replica: %s", args, stderr)
			}
			if !refusal.MatchString(stderr) {
				return errors.New(stderr)
			}
			return nil
		})
	}
	meta.until("promoting on insistence", func(context.Context) error {
		if _, stderr, err := meta.cli("group", "promote", g.ids[2], "--accept-loss", "--insist"); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
	forced := g.ids[0] + ` +` + g.ids[2] + ` +- +- +- +unknown +forced: `
	meta.untilOutput(forced, "group", "status")
	meta.stop()
	meta.restart()
	meta.untilOutput(forced, "group", "status")
}

// A planned promotion is known to lose nothing. What a killed primary had written is unknown.
func TestLostEntriesOfFailovers(t *testing.T) {
	t.Parallel()
	g := startMembers(t, 3)
	g.meta.bearPauses()
	g.meta.handTo(g.ids[(g.settled()+1)%3])
	g.meta.untilOutput(` 0 +planned: `, "group", "status")
	g.kill(g.settled())
	g.meta.untilOutput(` unknown +(gone|silent): `, "group", "status")
}
