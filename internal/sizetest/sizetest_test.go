package sizetest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLogNamesTheTopLevelTest(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	t.Setenv(logVariable, path)
	t.Setenv(variable, "")
	t.Run("picks", func(t *testing.T) { Pick(t, 1, 2) })
	t.Run("skips", func(t *testing.T) { LongOnly(t) })
	got, err := os.ReadFile(path)
	if want := strings.Repeat(t.Name()+"\n", 2); err != nil || string(got) != want {
		t.Errorf("the log is %q, %v; want %q", got, err, want)
	}
}
