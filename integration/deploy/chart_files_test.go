package deploy

import (
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// TestChartIsSelfContained checks that the chart's folder can be copied by itself, and so has a copy of the alerts.
func TestChartIsSelfContained(t *testing.T) {
	cluster.Must(t, filepath.WalkDir("../../deploy/helm", func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type()&fs.ModeSymlink != 0 {
			t.Errorf("%s is a link", path)
		}
		return err
	}))
	if cluster.ReadText("../../deploy/helm/files/alerts.yml") != cluster.ReadText(alertsFile) {
		t.Error("the chart's alerts are out of date: go test ./metadata/internal/diagnosis/trouble -update")
	}
}
