package integration

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// Only group 1 goes on making backups. Each group's metrics show its own ages, and the cluster's those of group 2. A group
// without nodes has none.
func TestBackupMetricsOfGroups(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	metrics := porttest.Addr(t)
	s := cluster.StartServer(t, "--metrics-addr", metrics, "--backup-log-every", "1s")
	second := s.AddGroup(t, 1, nil)
	s.AddGroup(t, 0, nil)
	s.MustCLI("backup", "schedule", "--to", t.TempDir(), "--every", "24h")
	second.Nodes[0].Kill()
	for _, name := range []string{"backup_age_seconds", "backup_log_age_seconds"} {
		sample := regexp.MustCompile(`(?m)^atoll_(?:group_)?` + name + `(?:\{group="(\d+)"\})? (\S+)$`)
		s.RetryUntil("reporting "+name, func(ctx context.Context) error {
			s.MustCLI("backup", "run", "--group", "1")
			text, err := cluster.HTTPGet(ctx, "http://"+metrics+"/metrics")
			ages := map[string]float64{} // By group, and "" for the cluster.
			for _, m := range sample.FindAllStringSubmatch(text, -1) {
				ages[m[1]], _ = strconv.ParseFloat(m[2], 64)
			}
			// The values of one scrape are read at slightly different times, so wait until the groups are far apart.
			if err == nil && (len(ages) != 3 || ages["2"] < ages["1"]+1 || ages[""] < ages["2"]-0.5) {
				err = fmt.Errorf("the ages are %v", ages)
			}
			return err
		})
	}
}
