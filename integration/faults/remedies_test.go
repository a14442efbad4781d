package faults

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// otherBranch finds the node whose branch the service lacks, in the refusal of `meta recover` that leaves the choice to the operator.
var otherBranch = regexp.MustCompile(`it is unknown which .* node (\S+) has revision`)

// remedy is a command that may lose writes or metadata. Any other command must lose nothing.
type remedy struct {
	words []string // The command has all of them.
	// account tells the checks what the command may have lost. It gets the node that was asked, and the output as JSON.
	account func(r *episodeRun, asked *node, began time.Time, output []byte) error
}

var remedies = []remedy{
	{[]string{"region", "promote"}, (*episodeRun).accountForPromotion},
	{[]string{"group", "set-primary", "--accept-loss"}, (*episodeRun).accountForForcedFailover},
	{[]string{"group", "promote", "--accept-loss"}, (*episodeRun).accountForForcedFailover}, // The name in raftfsm's refusals.
	{[]string{"meta", "recover"}, (*episodeRun).accountForMetadataRecovery},
}

func (m remedy) matches(command []string) bool {
	return !slices.ContainsFunc(m.words, func(word string) bool { return !slices.Contains(command, word) })
}

// execute runs a command that Atoll has recommended.
func (r *episodeRun) execute(n *node, command []string) error {
	if strings.HasSuffix(strings.Join(command, " "), "--min-insync 1") {
		r.singleCopy = true
	}
	row := slices.IndexFunc(remedies, func(m remedy) bool { return m.matches(command) })
	if row < 0 {
		_, err := n.run(command...)
		return err
	}
	if err := r.pauseAdminLoad(); err != nil {
		r.bed.findings.addf(recovery, "%v", err)
	}
	r.recovering.Store(true)
	began := time.Now()
	events := r.faultEvents.Load()
	r.firstAttempt = cmp.Or(r.firstAttempt, began)
	output, err := n.run(append(slices.Clone(command), "--output", "json")...)
	if !tookEffect(err) {
		if r.faultEvents.Load() != events {
			r.interrupted = &attempt{remedies[row], n, began}
		}
		return err
	}
	r.interrupted = nil
	if err := remedies[row].account(r, n, began, []byte(output)); err != nil {
		r.bed.findings.addf(advice, "read the output of %v: %v", command, err)
	}
	return err
}

// attempt is a remedy that has failed, and may have taken effect all the same.
type attempt struct {
	remedy
	asked *node
	began time.Time
}

// accountForInterruption is called when the cluster is healthy although the last remedy has failed. If a fault has interrupted the command,
// it may have taken effect without a report.
func (r *episodeRun) accountForInterruption() {
	if r.interrupted != nil {
		_ = r.interrupted.account(r, r.interrupted.asked, r.interrupted.began, []byte("{}")) // That is valid JSON.
	}
}

func (r *episodeRun) accountForPromotion(asked *node, _ time.Time, output []byte) error {
	var result adminapi.RegionPromotion
	err := json.Unmarshal(output, &result)
	survivors := r.survivors(r.firstAttempt)
	if r.has(prolongedFaults) { // The other region is out of reach.
		survivors = slices.DeleteFunc(survivors, func(n *node) bool { return n.region != asked.region })
	}
	r.force(forcedLoss{survives: anyDurability, survivors: survivors, report: strings.Join(slices.Concat(result.Notes, result.Losses), "\n")})
	r.promoted = true
	return err
}

func (r *episodeRun) accountForForcedFailover(*node, time.Time, []byte) error {
	r.force(forcedLoss{survives: r.survivesForcedFailover(), survivors: r.survivors(r.firstAttempt)})
	return nil
}

// accountForMetadataRecovery permits only the losses that the command reports.
func (r *episodeRun) accountForMetadataRecovery(_ *node, began time.Time, output []byte) error {
	var result adminapi.MetadataRecovery
	err := json.Unmarshal(output, &result)
	r.bed.recoveries++
	r.metadataLosses = append(r.metadataLosses, result.Losses...)
	r.expose(workload.Exposure{From: r.forkedAt(), To: time.Now(), Forked: true})
	if namesLostWrites(result.Losses) {
		r.expose(workload.Exposure{From: r.forkedAt(), To: time.Now(), Survives: anyDurability})
	} else if namesLostWrites(result.Notes) { // The note is about writes during the recovery.
		r.expose(workload.Exposure{From: began, To: time.Now(), Survives: anyDurability})
	}
	return err
}

func namesLostWrites(lines []string) bool {
	return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, "lost_writes") })
}
