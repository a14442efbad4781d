package operations

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/simtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	oneDay   = 24 * time.Hour
	lifeDays = 400
	// lifeFirstRebootDay is the day on which the first node reboots.
	lifeFirstRebootDay = 300
)

var lifeStepDays = flag.Int("life.step", 1, "days in a step of TestLongLife: 1, 2, 5 or 10")

// TestLongLife takes three servers and a standby region through 400 days, with the default lifetimes. After the setup, no operator
// changes anything. Only a tenant works, an outside tool replaces the certificates of the clients' ports, and machines reboot.
//
// The clock moves in steps (simtest.Skip), and the cluster runs for some seconds after each. A step moves the wall clock, the monotonic
// clock and the uptime alike. So the product's own timers start each renewal, backup and deletion, and the retention clock counts the
// step as running time. To the nodes a step is also a pause of all machines, after which leases have expired. The steps are a day long,
// but at the start and at the end they are as short as the interval of backups, so that retention has several backups from one day to
// choose from.
//
// What has a lifetime, and where it is checked:
//
//   - Node certificates and the clients' TLS files: long_life_certificates_test.go.
//   - Tenants' and admins' tokens, and a rotation's overlap: long_life_credentials_test.go.
//   - Keys, hash fields, samples of time series, flushed data and deleted namespaces: long_life_tenant_test.go.
//   - Backups and their archived log: long_life_backups_test.go.
//   - Scheduled saves, the log, the objects of backups, past usage and goroutines: long_life_growth_test.go.
//
// Uptimes pass 2^32 milliseconds. TestLongAbsence has join tokens, and a node whose certificate expires. Sign-ins last an hour, which is
// less than a step. The certificate authority lasts ten years. The audit log, idempotency records, past names, the record of elections
// and Raft's log are bounded by counts that this cluster doesn't reach, so this test doesn't check them. The simulation has no
// step of the wall clock alone.
func TestLongLife(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	if !slices.Contains([]int{1, 2, 5, 10}, *lifeStepDays) { // What happens on certain days needs a step that ends there.
		t.Fatalf("-life.step is %d: it must be 1, 2, 5 or 10", *lifeStepDays)
	}
	simulation.Run(t, func(t *testing.T) {
		l := beginLife(t)
		const end = lifeDays * oneDay
		step := time.Duration(*lifeStepDays) * oneDay
		for age := time.Duration(0); age < end && !t.Failed(); {
			if age < oneDay || age >= end-oneDay {
				age += defaultBackupInterval
			} else {
				age = min(age.Truncate(step)+step, end-oneDay)
			}
			l.stepTo(age)
			l.checkStep()
			if age%oneDay == 0 {
				l.endDay(int(age / oneDay))
			}
		}
		if t.Failed() {
			return
		}
		l.certificates.checkRenewalCounts(end)
		l.backups.checkRestores(l.tenant)
		l.growth.check()
		checkPastUsageBounds(t, l.nodes())
	})
}

// longLife is the cluster of TestLongLife, with what the test expects of it.
type longLife struct {
	t       *testing.T
	regions *cluster.Regions
	meta    *cluster.Process // The node whose admin API the test uses.
	began   time.Time

	certificates *lifeCertificates
	credentials  *lifeCredentials
	tenant       *lifeTenant
	backups      *lifeBackups
	growth       *lifeGrowth
}

func beginLife(t *testing.T) *longLife {
	l := &longLife{t: t, began: time.Now(), certificates: newLifeCertificates(t)}
	// Only whole segments are deleted, and the tenant would need years to fill one of the default size.
	args := []string{"--log-segment", "1MiB", "--backup-key", cluster.NewBackupKey(t)}
	l.regions = cluster.StartEast(t, cluster.Shape{Metas: 3, Servers: true, Groups: []int{3}, Args: args, Prepare: l.certificates.prepare})
	// The standby has separate processes, because metadata nodes and data nodes renew their certificates in different ways.
	l.regions.West = l.regions.DeclareRegion("west", cluster.Shape{Groups: []int{1}, Args: args, Prepare: l.certificates.prepare})
	l.regions.West.Start()
	l.regions.West.WaitReady()
	l.meta = l.regions.Metas[0]

	l.tenant = newLifeTenant(t, l.regions)
	l.credentials = newLifeCredentials(t, l.regions, l.began)
	l.backups = newLifeBackups(t, l.meta, cluster.FlagValue(args, "--backup-key"))
	l.growth = newLifeGrowth(t, l.nodes(), l.backups.place)
	l.checkStep()
	return l
}

func (l *longLife) nodes() []*cluster.Process {
	return slices.Concat(l.regions.East.All(), l.regions.West.All())
}

// stepTo moves the clock until the cluster has an age. On the way it stops at each credential's expiry.
func (l *longLife) stepTo(age time.Duration) {
	const recoveryTime = 20 * time.Second
	target := l.began.Add(age)
	for _, expiry := range l.credentials.expiriesBefore(target) {
		simtest.Skip(l.t, time.Until(expiry)-recoveryTime)
		time.Sleep(recoveryTime - time.Second)
		l.credentials.checkExpiring(expiry)
		time.Sleep(time.Until(expiry))
		l.credentials.checkExpiring(expiry)
	}
	simtest.Skip(l.t, time.Until(target))
	cluster.Logf("the cluster's age is %d days and %v", age/oneDay, age%oneDay)
}

// checkStep waits until the cluster has done the work that a step has made due, and checks what must always hold.
func (l *longLife) checkStep() {
	l.backups.awaitNew()
	l.awaitHealthy()
	l.tenant.work()
	l.certificates.check(l.nodes())
	l.credentials.check()
}

// endDay does what happens on some days only.
func (l *longLife) endDay(day int) {
	if day < lifeDays { // The last day has more steps, and so more writes.
		info, err := l.backups.admin.Cluster(l.t.Context())
		cluster.Must(l.t, err)
		l.growth.measure(day, info.Term)
	}
	if day == lifeFirstRebootDay {
		l.growth.checkGoroutines()
	}
	if day%60 == 0 {
		l.certificates.replaceClientFiles()
	}
	if day%200 == 100 {
		l.backups.checkRestores(l.tenant)
	}
	// Each node reboots once.
	if i := (day - lifeFirstRebootDay) / 20; day >= lifeFirstRebootDay && day%20 == 0 && i < len(l.nodes()) {
		node := l.nodes()[i]
		node.CutPower()
		node.Start()
		node.WaitProbe("/readyz", "ok")
		l.awaitHealthy()
		l.tenant.work()
	}
}

// awaitHealthy waits until the status has no problems.
func (l *longLife) awaitHealthy() {
	admin := l.meta.Admin()
	defer admin.Close()
	awaitSlowly(l.meta, "healthy", func(ctx context.Context) error {
		diagnosis, err := admin.Problems(ctx)
		if err == nil && len(diagnosis.Problems) > 0 {
			return fmt.Errorf("the problems are %+v", diagnosis.Problems)
		}
		return err
	})
}

// awaitSlowly is RetryUntil with fewer attempts, because requests are most of a simulation's cost.
func awaitSlowly(p *cluster.Process, what string, check func(context.Context) error) {
	p.T.Helper()
	p.RetryUntil(what, func(ctx context.Context) error {
		err := check(ctx)
		if err != nil {
			time.Sleep(500 * time.Millisecond)
		}
		return err
	})
}

// applied makes a change wait until all nodes have it.
func applied() adminapi.Option { return adminapi.WaitApplied(cluster.ReadyWait) }
