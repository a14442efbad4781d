package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// archiveEvery is the setting backup-log-every. The default would archive nothing during an episode.
const archiveEvery = 5 * time.Second

// firstSaveWithin is how soon after a full sync a node has made a save.
const firstSaveWithin = 2 * time.Second

// period is the time of an episode's faults and recovery. Each node has made its first save by then.
type period struct {
	from, to time.Time
	// lostSaves counts the events after which some nodes can restore only what came later: the loss of files, a full disk, and a forced
	// failover, which the other nodes follow with a full sync.
	lostSaves int
}

func (r *episodeRun) period() period {
	p := period{from: r.disturbed, to: time.Now(), lostSaves: len(r.forced)}
	for _, f := range r.faults {
		if f.matchesAny("*,*,files,older*|wiped", "*,*,disk") {
			p.lostSaves++
		}
	}
	if r.losesRegionFiles() && len(r.forced) > 0 { // The nodes that follow are those that have lost their files.
		p.lostSaves--
	}
	if r.change.name == drill.name {
		p.lostSaves++
	}
	fullSyncs := 0
	for _, n := range r.bed.nodes {
		if n.disk.hadFullSyncBetween(p.from, p.to) {
			fullSyncs++
		}
	}
	if r.has("*,*primary,disk") && fullSyncs >= 2 { // The primary has dropped the log that both replicas needed.
		p.lostSaves++
	}
	if r.bed.held && (p.lostSaves > 0 || fullSyncs > 0) { // Only the primary's saves count at that format version.
		p.lostSaves += 2
	}
	return p
}

// madeCopy is a namespace that a restore has made of a tenant, or a file of an export that is yet to be imported.
type madeCopy struct {
	workload.Copy
	tenant    *workload.Tenant
	namespace string
	file      string
}

func (b *testbed) newCopy(tenant *workload.Tenant, what string) madeCopy {
	b.copies++
	name := fmt.Sprint("copy-", b.copies)
	return madeCopy{Copy: workload.Copy{What: what + " of " + tenant.Name, Token: "the-secret-of-the-" + name}, tenant: tenant, namespace: name}
}

func formatMoment(at time.Time) string { return at.UTC().Format(time.RFC3339Nano) }

// presentMoment returns a time that any node with a new save can restore. A replica offers only times before its last entry.
func (b *testbed) presentMoment(tenant *workload.Tenant) time.Time {
	time.Sleep(firstSaveWithin)
	at := time.Now().Truncate(time.Millisecond)
	time.Sleep(stepPause)
	cluster.Must(b.t, workload.Within(recoveryBound, func() error { return tenant.Churn(b.currentEndpoint(), requestBound) }))
	time.Sleep(briefTime)
	return at
}

// drawMoment returns a time at which clients ran, in the last episode more often than in the others. It goes back past one loss of saves,
// because two may have taken every copy.
func (b *testbed) drawMoment(tenant *workload.Tenant) time.Time {
	var candidates []period
	lost := 0
	for _, p := range slices.Backward(b.periods) {
		lost += p.lostSaves
		if lost < 2 {
			candidates = append(candidates, p)
		}
	}
	if len(candidates) == 0 {
		return b.presentMoment(tenant)
	}
	p := pick(b.random, append(candidates, candidates[0]))
	return p.from.Add(time.Duration(b.random.Int64N(int64(p.to.Sub(p.from))))).Truncate(time.Millisecond)
}

func (b *testbed) restoreCopy(tenant *workload.Tenant, at time.Time) (madeCopy, error) {
	c := b.newCopy(tenant, "the restore to "+formatMoment(at))
	c.From = at
	c.To = at
	command := []string{"ns", "restore", tenant.Name, "--at", formatMoment(at), "--into", c.namespace, "--secret", c.Token}
	err := b.runCommand(command...)
	if advice := sourceAdvice.FindStringSubmatch(fmt.Sprint(err)); advice != nil && b.recoveries+b.promotions > 0 {
		err = b.runCommand(append(command, "--source-id", advice[1])...)
	}
	return c, err
}

// sourceAdvice is the refusal of a restore after a recovery or a promotion, which loses the past names.
var sourceAdvice = regexp.MustCompile(`give its id with --source-id; namespace (\d+) `)

// switchRefusal is the refusal of a time within the switch of a move or split, or just before a switch whose source has then lost its last writes.
var switchRefusal = regexp.MustCompile(`choose a time a few seconds earlier or later|the last writes before a move or split`)

// restoreAmidFaults restores the episode's tenant as it was a moment ago.
func (r *episodeRun) restoreAmidFaults() error {
	c, err := r.bed.restoreCopy(r.bed.load.Tenants[r.tenant], time.Now().Add(-briefTime).Truncate(time.Millisecond))
	c.MayHaveLostWrites = true
	if err == nil {
		r.made = append(r.made, c)
	}
	return err
}

// export writes the episode's tenant to a file.
func (r *episodeRun) export() error {
	b := r.bed
	tenant := b.load.Tenants[r.tenant]
	c := b.newCopy(tenant, "the export")
	c.file = filepath.Join(b.t.TempDir(), "export.rdb")
	c.MayHaveLostWrites = true
	primary, _ := b.primaryAndLeader(r.shard().Group)
	c.From = time.Now()
	err := b.runCommand("export", tenant.Name, "--rdb", c.file, "--resp-addr", primary.BalancerAddr)
	c.To = time.Now()
	if err == nil {
		r.made = append(r.made, c)
	}
	return err
}

// useRecoveryTools ends an episode as an operator would end an incident. The cluster is healthy, and its operations have been checked.
func (r *episodeRun) useRecoveryTools() {
	b := r.bed
	cluster.Must(b.t, b.refreshRoles())
	tenant := pick(b.random, b.load.Tenants)
	c, err := b.restoreCopy(tenant, b.drawMoment(tenant))
	if b.groups > 1 && switchRefusal.MatchString(fmt.Sprint(err)) {
		c, err = b.restoreCopy(tenant, time.Now().Add(-stepPause).Truncate(time.Millisecond))
	}
	if err != nil {
		b.findings.addf(restore, "%v", err)
	} else {
		r.made = append(r.made, c)
	}
	for _, c := range r.made {
		if err := b.checkCopy(c); err != nil {
			b.findings.addf(restore, "%s: %v", c.What, err)
		}
	}
	if err := r.restoreLostWrites(); err != nil {
		b.findings.addf(restore, "%v", err)
	}
}

func (b *testbed) currentEndpoint() workload.Endpoint {
	primary, _ := b.primaryAndLeader(1)
	return workload.Endpoint{Node: primary.id, Addr: primary.BalancerAddr, Balancer: true}
}

// checkCopy compares a copy with its tenant's operation history, and deletes it.
func (b *testbed) checkCopy(c madeCopy) error {
	if c.file != "" {
		if err := b.runCommand("ns", "create", c.namespace, "--secret", c.Token); err != nil {
			return err
		}
		if err := b.runCommand("import", c.file, "--into", c.namespace, "--resp-addr", b.currentEndpoint().Addr); err != nil {
			return err
		}
	}
	b.findings.addViolations(c.tenant.CheckCopy(c.Copy, b.currentEndpoint(), agreementWait))
	return b.runCommand("ns", "delete", c.namespace, "--now", "--yes")
}

// restoreLostWrites runs `lost restore` for the nodes that status names. It must bring back each lost key that the node which took the write
// still has on its disk. Restores in place then undo that, so that the operation histories stay valid.
func (r *episodeRun) restoreLostWrites() error {
	b := r.bed
	before := time.Now().Truncate(time.Millisecond)
	time.Sleep(stepPause)
	_, leader := b.primaryAndLeader(1)
	var holders []string
	for _, p := range leader.status() {
		if p.Code == "lost_writes" && strings.Contains(p.Action, "lost restore") {
			holders = append(holders, strings.TrimPrefix(p.Subject, "node "))
		}
	}
	var copied []string
	for _, id := range holders {
		ids, err := r.restoreLostFrom(leader, id)
		if err != nil {
			return err
		}
		copied = append(copied, ids...)
	}
	for _, tenant := range b.load.Tenants {
		expected := slices.DeleteFunc(tenant.LostKeys(r.monitor.began), func(id string) bool { return slices.Contains(copied, id) || !b.origin(id).present })
		if len(holders) == 0 && len(expected) == 0 {
			continue
		}
		cluster.Logf("lost restore must bring back %v", expected)
		changed, violations := tenant.CheckLostRestore(expected, b.currentEndpoint(), agreementWait)
		b.findings.addViolations(violations)
		if !changed {
			continue
		}
		if err := b.runCommand("ns", "restore", tenant.Name, "--at", formatMoment(before), "--yes"); err != nil {
			return err
		}
		b.findings.addViolations(tenant.CheckUnchanged("a restore in place", directEndpoints(b.nodes), agreementWait))
	}
	return nil
}

// restoreLostFrom restores and removes one node's lost writes. Only a tenant that has moved may have keys that are refused. They are copied
// into another namespace, as the refusal advises, and the result has the ids of the writes that have arrived there.
func (r *episodeRun) restoreLostFrom(leader *node, id string) (copied []string, _ error) {
	output, err := leader.run("lost", "restore", id, "--output", "json")
	if !tookEffect(err) {
		return nil, err
	}
	var result struct{ Left []adminapi.LostKey }
	if err := json.Unmarshal([]byte(output), &result); err != nil {
		return nil, err
	}
	needsCopy := false
	for _, key := range result.Left {
		isTenant := slices.ContainsFunc(r.bed.load.Tenants, func(t *workload.Tenant) bool { return t.Name == key.Namespace })
		if key.Refused == "" || !isTenant {
			continue
		}
		if r.bed.groups == 1 || key.Namespace != r.tenant.String() {
			return nil, fmt.Errorf("lost restore %s has refused %+v", id, key)
		}
		needsCopy = true
	}
	if needsCopy {
		copied, err = r.bed.copyLostWrites(id, r.bed.load.Tenants[r.tenant])
		if err != nil {
			return nil, err
		}
	}
	return copied, r.bed.runCommand("lost", "remove", id, "--yes")
}

// copyLostWrites copies a tenant's lost writes from a node into a new namespace, and returns the ids of those that have a key of their own.
func (b *testbed) copyLostWrites(nodeID string, tenant *workload.Tenant) ([]string, error) {
	c := b.newCopy(tenant, "the lost writes")
	if err := b.runCommand("ns", "create", c.namespace, "--secret", c.Token); err != nil {
		return nil, err
	}
	err := b.runCommand("lost", "restore", nodeID, "--namespace", tenant.Name, "--into", c.namespace)
	if !tookEffect(err) {
		return nil, err
	}
	ids, err := workload.ReadOwnKeys(b.currentEndpoint(), c.Token, agreementWait)
	if err != nil {
		return nil, err
	}
	return ids, b.runCommand("ns", "delete", c.namespace, "--now", "--yes")
}

// checkBackups restores a whole cluster from the destination. The dry run must pass, and the result must have the data that the
// running cluster has.
func (b *testbed) checkBackups() {
	time.Sleep(2 * archiveEvery)
	if err := b.runCommand("backup", "verify"); err != nil {
		b.findings.addf(restore, "%v", err)
	}
	var destination string // It may have changed after a drill.
	cluster.Must(b.t, b.admin.Retry(recoveryBound, func(ctx context.Context, client *adminapi.Client) error {
		backups, err := client.Backups(ctx)
		if err == nil {
			destination = backups.Schedule.Place
		}
		return err
	}))
	if err := b.runCommand("backup", "restore", "--dry-run", destination); err != nil {
		b.findings.addf(restore, "%v", err)
	}
	restored := cluster.NewProcess(b.t, "server", append([]string{"--from", destination}, smallSizes...)...)
	restored.Restart()
	defer restored.Kill()
	endpoints := []workload.Endpoint{{Node: "the restored cluster", Addr: restored.RESPAddr}}
	for _, tenant := range b.load.Tenants {
		b.findings.addViolations(tenant.CheckUnchanged("a restore of the cluster", endpoints, agreementWait))
	}
}
