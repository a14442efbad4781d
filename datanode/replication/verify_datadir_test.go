package replication

import (
	"testing"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestVerifyStandbyFile(t *testing.T) {
	file := standby.File{FS: vfs.NewMem(), Dir: "/"}
	verify := func() (findings []replog.Finding) {
		check := store.Check{Say: func(f replog.Finding) { findings = append(findings, f) }}
		if _, err := Verify(t.Context(), VerifyConfig{FS: file.FS, Dir: file.Dir, Check: check}); err != nil {
			t.Fatal(err)
		}
		return findings
	}
	var table standby.Table
	table.SetNodes("history", map[string]string{"a": "disk"})
	if err := file.Save(&table); err != nil {
		t.Fatal(err)
	}
	if !Owns(standby.FileName) {
		t.Error("the file counts as unexpected")
	}
	if findings := verify(); len(findings) != 0 {
		t.Errorf("an intact file has the findings %+v", findings)
	}
	if err := diskfile.Write(file.FS, "/"+standby.FileName, []byte("{")); err != nil {
		t.Fatal(err)
	}
	if findings := verify(); len(findings) != 1 || findings[0].All {
		t.Errorf("a damaged file has the findings %+v", findings)
	}
}
