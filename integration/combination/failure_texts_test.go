package combination

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// Some permitted failures need a rare race. If the server's text of one changed, TestCombinations would fail only by chance.
func TestPermittedFailuresExist(t *testing.T) {
	var source []byte
	cluster.Must(t, filepath.WalkDir("../../datanode/command", func(path string, _ fs.DirEntry, err error) error {
		if filepath.Base(path) == "exectest" { // It quotes the replies that tests expect.
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := os.ReadFile(path)
		source = append(source, file...)
		return err
	}))
	for _, c := range conditions() {
		for _, failure := range c.failures {
			if strings.HasPrefix(failure, "-API ") || slices.Contains([]string{closed, hungUp, watchFailed}, failure) {
				continue
			}
			if !bytes.Contains(source, []byte(`"`+strings.TrimPrefix(failure, "-"))) {
				t.Errorf("%s: no error reply begins with %q", c.name, failure)
			}
		}
	}
}
