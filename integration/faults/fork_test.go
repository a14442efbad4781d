package faults

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// awaitRecovery waits until the cluster is healthy after the last repair.
//
// A voter with older files and a voter that lags because of another fault are a majority, and can elect a leader that lacks committed
// entries. Atoll then stops and asks for `meta recover` (P14). In any other episode, the cluster must recover without an operator.
func (r *episodeRun) awaitRecovery() error {
	b := r.bed
	if r.olderVoterAt.IsZero() || len(r.faults) == 1 {
		return b.awaitHealth()
	}
	var outdated *adminapi.Client // Of a node whose status asks for the recovery.
	err := b.admin.Retry(recoveryBound, func(ctx context.Context, client *adminapi.Client) error {
		diagnosis, err := client.Problems(ctx)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(diagnosis.Problems, func(p adminapi.ClusterProblem) bool { return p.Code == "metadata_outdated" }) {
			outdated = client
			return nil
		}
		return b.checkHealth(ctx, client)
	})
	if outdated == nil {
		return err
	}
	return r.recoverMetadata(outdated)
}

// recoverMetadata runs `meta recover` while the tenants' clients go on, and tells the checks what the discarded branch may have cost.
func (r *episodeRun) recoverMetadata(client *adminapi.Client) error {
	b := r.bed
	b.operator.Abandon()
	if err := r.stopOperator(); err != nil {
		return err
	}
	r.recovering.Store(true)
	defer r.recovering.Store(false)
	var result adminapi.MetadataRecovery
	err := workload.Within(recoveryBound, func() (err error) { // It is refused while a node that it needs is starting.
		result, err = client.RecoverMetadata(context.Background(), adminapi.RecoverMetadata{})
		return err
	})
	if err != nil {
		return fmt.Errorf("meta recover: %w", err)
	}
	cluster.Logf("recovered the metadata: %+v", result)
	b.recoveries++
	exposure := workload.Exposure{From: r.olderVoterAt, To: time.Now(), Forked: true}
	if warnsOfLostWrites(result) {
		exposure.Survives = workload.Durable + 1 // No durability protects a write of the discarded branch.
	}
	b.exposures = append(b.exposures, exposure)
	b.operator.Recovered(r.olderVoterAt, result.Losses)
	r.startOperator()
	return b.awaitHealth()
}

func warnsOfLostWrites(result adminapi.MetadataRecovery) bool {
	lines := slices.Concat(result.Losses, result.Notes)
	return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, "lost_writes") })
}

// TestForks makes the forks that random schedules make only rarely. One voter misses changes. When it returns, a second one gets older
// files, and the third, which is the witness, is away.
func TestForks(t *testing.T) {
	sizetest.LongOnly(t)
	const lag = 8 * time.Second
	all := allCells()
	faultOf := func(p pattern, delay, length time.Duration) fault {
		return fault{cell: p.filter(all)[0], seed: *firstSeed, delay: delay, length: length}
	}
	for _, tt := range []struct {
		older, witness role
		away           time.Duration
	}{
		{leader, primary, 6 * time.Second},
		{leader, primary, 20 * time.Second},
		{primary, leader, 6 * time.Second},
		{primary, leader, 20 * time.Second},
	} {
		t.Run(fmt.Sprintf("older-%s,away-%v", tt.older, tt.away), func(t *testing.T) {
			t.Parallel()
			e := episode{seed: *firstSeed, change: noChange, faults: []fault{
				faultOf("servers,replica,all-links,fails,lasting", 0, lag),
				faultOf(pattern("servers,"+tt.older+",files,older,brief"), lag-briefTime, briefTime),
				faultOf(pattern("servers,"+tt.witness+",process,fails,lasting"), lag-briefTime, tt.away),
			}}
			simulation.Run(t, func(t *testing.T) {
				b := startTestbed(t, schedule{seed: *firstSeed, layout: servers, groups: 1})
				findings := b.play(e)
				if len(findings) == 0 {
					b.checkStores()
					findings = b.findings.take()
				}
				for _, found := range findings {
					t.Errorf("%s: %s", found.check, found.text)
				}
				if b.recoveries != 1 {
					t.Errorf("the episode has needed %d recoveries, want 1", b.recoveries)
				}
			})
		})
	}
}
