package layout

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// Execution time is elapsed time, which includes disk reads and waits for a processor. No text of the program may give it in processors.
func TestExecutionTimeIsNotProcessorTime(t *testing.T) {
	execution := regexp.MustCompile(`(?i)execut(ion|ing)`)
	inProcessors := regexp.MustCompile(`\b(a|one) (whole )?(processor|core|CPU)\b`)
	root := os.DirFS("../..")
	for _, dir := range []string{"cmd/atoll/internal", "deploy/grafana", "internal/admin", "metadata/admin", "metadata/internal/console", "rpc/adminapi"} {
		err := fs.WalkDir(root, dir, func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || path.Ext(name) == ".md" || strings.HasSuffix(name, "_test.go") {
				return err
			}
			text, err := fs.ReadFile(root, name)
			for i, line := range strings.Split(string(text), "\n") {
				if execution.MatchString(line) && inProcessors.MatchString(line) {
					t.Errorf("%s:%d gives execution time as %q", name, i+1, inProcessors.FindString(line))
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
