package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

const noticesFile = "THIRD-PARTY-NOTICES"

// noticesModule builds a program with one dependency, in a module that has deploy/notices.
const noticesModule = `
mkdir -p deploy library/inner library/testdata
cp "$1" deploy/notices
printf 'module program\ngo 1.26\nrequire example.com/library v1.0.0\nreplace example.com/library => ./library\n' >go.mod
printf 'package main\nimport _ "example.com/library"\nfunc main() {}\n' >main.go
echo 'module example.com/library' >library/go.mod
echo 'package library' >library/license.go
go build -buildvcs=false -o program
`

// TestNotices checks which files deploy/notices prints, and when it refuses.
func TestNotices(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	script, err := filepath.Abs("../../deploy/notices")
	cluster.Must(t, err)
	template := t.TempDir()
	outputOf(t, template, "sh", "-ec", noticesModule, "sh", script)

	const unlicensed = "example.com/library v1.0.0 has no license file"
	for _, tt := range []struct {
		name             string
		printed, omitted []string // The library's files.
		required         string   // The library's version in go.mod, if it has changed since the build.
		refusal          string
	}{
		{name: "license", printed: []string{"LICENSE"}, omitted: []string{"README", "testdata/LICENSE"}},
		{name: "other names", printed: []string{"COPYING", "Licence.md", "NOTICE.txt", "PATENTS", "inner/LICENSE-MIT"}},
		{name: "no license", refusal: unlicensed},
		{name: "only parts have one", omitted: []string{"NOTICE", "inner/LICENSE"}, refusal: unlicensed},
		{name: "another checkout", omitted: []string{"LICENSE"}, required: "v1.0.1", refusal: "not of this checkout"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			cluster.Must(t, os.CopyFS(dir, os.DirFS(template)))
			for text, names := range map[string][]string{"printed ": tt.printed, "omitted ": tt.omitted} {
				for _, name := range names {
					cluster.Must(t, os.WriteFile(filepath.Join(dir, "library", name), []byte(text+name+"\n"), 0o600))
				}
			}
			if tt.required != "" {
				outputOf(t, dir, "go", "mod", "edit", "-require", "example.com/library@"+tt.required)
			}
			out, err := exec.Command(filepath.Join(dir, "deploy/notices"), filepath.Join(dir, "program")).CombinedOutput()
			text := string(out)
			if (err != nil) != (tt.refusal != "") || !strings.Contains(text, tt.refusal) || strings.Contains(text, "omitted ") {
				t.Fatalf("want the refusal %q and no omitted file, got %v:\n%s", tt.refusal, err, text)
			}
			for _, name := range tt.printed {
				if !strings.Contains(text, "example.com/library@v1.0.0: "+name+"\n\nprinted "+name+"\n") {
					t.Errorf("it lacks %s:\n%s", name, text)
				}
			}
			if !strings.Contains(text, "The Go Authors") {
				t.Errorf("it lacks Go's license:\n%s", text)
			}
		})
	}
}
