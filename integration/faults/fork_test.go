package faults

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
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
	if r.olderVoterAt.IsZero() || !r.voterFaulted.Load() {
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
	ctx, cancel := context.WithTimeout(context.Background(), recoveryBound)
	defer cancel()
	err := workload.Within(recoveryBound, func() error { // A node may still be starting.
		_, err := recoverWithAllNodes(ctx, client, adminapi.RecoverMetadata{DryRun: true})
		return err
	})
	if err != nil {
		return err
	}
	r.recovering.Store(true)
	defer r.recovering.Store(false)
	began := time.Now()
	result, err := recoverWithAllNodes(ctx, client, adminapi.RecoverMetadata{})
	if err != nil {
		return err
	}
	cluster.Logf("recovered the metadata: %+v", result)
	b.recoveries++
	b.exposures = append(b.exposures, workload.Exposure{From: r.olderVoterAt, To: time.Now(), Forked: true})
	if namesLostWrites(result.Losses) {
		r.permitAnyLoss(r.olderVoterAt)
	} else if namesLostWrites(result.Notes) { // The note is about writes during the recovery.
		r.permitAnyLoss(began)
	}
	b.operator.Recovered(r.olderVoterAt, result.Losses)
	r.startOperator()
	return b.awaitHealth()
}

// otherBranch finds the node whose branch the service lacks, in the refusal that leaves the choice to the operator.
var otherBranch = regexp.MustCompile(`it is unknown which .* node (\S+) has revision`)

func recoverWithAllNodes(ctx context.Context, client *adminapi.Client, request adminapi.RecoverMetadata) (adminapi.MetadataRecovery, error) {
	result, err := client.RecoverMetadata(ctx, request)
	if other := otherBranch.FindStringSubmatch(fmt.Sprint(err)); other != nil {
		// No episode puts a newer disk back, so the running service is the branch from the older disk.
		request.From = other[1]
		result, err = client.RecoverMetadata(ctx, request)
	}
	if err != nil {
		return result, fmt.Errorf("meta recover: %w", err)
	}
	if len(result.Absent) > 0 {
		return result, fmt.Errorf("meta recover has not reached %v", result.Absent)
	}
	return result, nil
}

func namesLostWrites(lines []string) bool {
	return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, "lost_writes") })
}

// permitAnyLoss records that the writes from a time until now may be lost, whatever their durability.
func (r *episodeRun) permitAnyLoss(from time.Time) {
	r.bed.exposures = append(r.bed.exposures, workload.Exposure{From: from, To: time.Now(), Survives: workload.Durable + 1})
}

// TestForks makes the forks that random schedules make only rarely. One voter misses changes. When it returns, a second one gets older
// files, and the third, which is the witness, is away.
func TestForks(t *testing.T) {
	sizetest.MediumOrLong(t)
	const lag = 8 * time.Second
	all := allCells()
	faultOf := func(p pattern, delay, length time.Duration) fault {
		return fault{cell: p.filter(all)[0], seed: *firstSeed, delay: delay, length: length}
	}
	cases := []struct {
		older, witness role
		away           time.Duration
	}{
		{leader, primary, 20 * time.Second},
		{leader, primary, 8 * time.Second},
		{primary, leader, 20 * time.Second},
		{primary, leader, 8 * time.Second},
	}
	if !sizetest.Long(t) {
		cases = cases[:1]
	}
	tally := newTally(t)
	for _, tt := range cases {
		t.Run(fmt.Sprintf("older-%s,away-%v", tt.older, tt.away), func(t *testing.T) {
			t.Parallel()
			e := episode{seed: *firstSeed, change: noChange, faults: []fault{
				faultOf("servers,replica,all-links,fails,lasting", 0, lag),
				faultOf(pattern("servers,"+tt.older+",files,older,brief"), lag-briefTime, briefTime),
				faultOf(pattern("servers,"+tt.witness+",process,fails,lasting"), lag-briefTime, tt.away),
			}}
			s := schedule{seed: *firstSeed, layout: servers, groups: 1, episodes: []episode{e}, mustFork: true}
			simulate(t, s, tally, "-run TestForks")
		})
	}
}
