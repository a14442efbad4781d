package deploy

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// releaseStub stands in for each program that deploy/release builds with. It fails if its command line contains $FAIL.
// It copies LICENSE to its output file, so that a test can see which version of the source was built.
const releaseStub = `#!/bin/sh
case "$0 $*" in *"${FAIL:-no failure}"*) exit 1 ;; esac
if [ "$*" = "env GOEXPERIMENT" ]; then echo "$GOEXPERIMENT"; fi
if [ "$*" = "env GOVERSION" ]; then echo "${GOVERSION:-go1.2.10}"; fi
while [ $# -gt 0 ]; do
  if [ "$1" = -o ] || [ "$1" = --archive ]; then cp LICENSE "$2"; fi
  shift
done
`

// releaseRepository sets up a repository with deploy/release and stubs, at version 1.2.3, in the current directory.
const releaseRepository = `
mkdir -p bin deploy/helm deploy/package cmd/atoll/internal/cli
cp "$SCRIPTS/release" "$SCRIPTS/check-go" deploy
for stub in bin/go deploy/image deploy/notices deploy/package/build; do
  printf %s "$STUB" >$stub
  chmod +x $stub
done
echo 'const Version = "1.2.3"' >cmd/atoll/internal/cli/version.go
echo 'version: 0.0.0' >deploy/helm/Chart.yaml
echo committed >LICENSE
echo 'toolchain go1.2.10' >go.mod
git init -q
git config user.name test
git config user.email test@example.com
git add .
git commit -qm test
`

// TestReleaseScript checks the refusals and warnings of deploy/release, and that a failed step leaves no files.
func TestReleaseScript(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("deploy/release needs Linux")
	}
	cluster.NeedProgram(t, "git")
	scripts, err := filepath.Abs("../../deploy")
	if err != nil {
		t.Fatal(err)
	}
	const failed = "failed, no release was made"
	for _, tt := range []struct {
		name, prepare string
		want          string // part of the output
		made          bool
	}{
		{"matching tag", "git tag v1.2.3; git tag nightly", "Atoll 1.2.3", true},
		{"no tag", "", "not tagged v1.2.3", true},
		{"dirty tree", "echo changed >LICENSE", "left out:\n M LICENSE", true},
		{"another version's tag", "git tag -am test v1.2.4", "tagged v1.2.4, but cmd/atoll/internal/cli/version.go says 1.2.3", false},
		{"tag without v", "git tag 1.2.3", "the tag must be v1.2.3", false},
		{"no version", "echo >cmd/atoll/internal/cli/version.go; git commit -qam test", "has no line 'const Version", false},
		{"directory not empty", "touch ../out/.old", "not an empty directory", false},
		{"experiment", "export GOEXPERIMENT=simd", "GOEXPERIMENT is simd", false},
		{"newer Go", "git tag v1.2.3; export GOVERSION=go1.10.0", "Atoll 1.2.3", true},
		{"unpatched Go", "git tag v1.2.3; export GOVERSION=go1.2.9", "must be built with a patched Go", false},
		{"unpatched Go without a tag", "export GOVERSION=go1.2.9", "go1.2.9 lacks the security fixes of go1.2.10", true},
		{"no chart", "git rm -q deploy/helm/Chart.yaml; git commit -qm test", failed, false},
		{"notices fail", "export FAIL=deploy/notices", failed, false},
		{"list of dependencies fails", "export FAIL='version -m'", failed, false},
		{"last binary fails", "export FAIL=darwin_arm64", failed, false},
		{"package fails", "export FAIL=package/build", failed, false},
		{"image fails", "export FAIL=deploy/image", failed, false},
		{"last image fails", "export FAIL='deploy/image atoll:1.2.3-arm64'", failed, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			outputOf(t, dir, "mkdir", "repository", "out")
			cmd := exec.Command("sh", "-ec", releaseRepository+tt.prepare+"\nPATH=$PWD/bin:$PATH deploy/release ../out")
			cmd.Dir = filepath.Join(dir, "repository")
			// The caller's git variables and configuration must not reach the test's repository.
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "TMPDIR=" + dir, "SCRIPTS=" + scripts, "STUB=" + releaseStub}
			out, err := cmd.CombinedOutput()
			if (err == nil) != tt.made || !bytes.Contains(out, []byte(tt.want)) {
				t.Fatalf("want success %t and %q, got %v:\n%s", tt.made, tt.want, err, out)
			}
			if !tt.made {
				if files := outputOf(t, dir, "ls", "out"); files != "" {
					t.Errorf("it left files:\n%s", files)
				}
				return
			}
			const name = "atoll_1.2.3_linux_amd64"
			if got := outputOf(t, dir, "tar", "-xzOf", "out/"+name+".tar.gz", name+"/atoll"); got != "committed" {
				t.Errorf("it built from the source %q", got)
			}
		})
	}
}
