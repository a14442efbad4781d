package deploy

import (
	"bytes"
	"debug/buildinfo"
	"debug/elf"
	"debug/macho"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var testRelease = flag.Bool("release", false, "build a release of the current commit and check its files")

// outputOf runs a program in dir, and returns its trimmed standard output. The program has to succeed.
func outputOf(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// builtRelease is the result of deploy/release.
type builtRelease struct {
	dir      string
	unpacked string // directory into which the binaries' archives are unpacked
	version  string
	revision string
}

// TestRelease runs deploy/release and checks every file that it makes.
func TestRelease(t *testing.T) {
	if !*testRelease {
		t.Skip("a release is built with -release")
	}
	cluster.NeedProgram(t, "dpkg-deb")
	r := builtRelease{
		dir:      t.TempDir(),
		unpacked: t.TempDir(),
		version:  strings.Fields(outputOf(t, ".", programtest.Path(t), "version"))[1],
		revision: outputOf(t, ".", "git", "rev-parse", "HEAD"),
	}
	outputOf(t, ".", "../../deploy/release", r.dir)

	// The subtests open nine files by name, so these counts leave room for no other file.
	if sums := outputOf(t, r.dir, "sha256sum", "--strict", "-c", "SHA256SUMS"); len(strings.Split(sums, "\n")) != 9 {
		t.Errorf("want 9 checksums:\n%s", sums)
	}
	if files, err := os.ReadDir(r.dir); err != nil || len(files) != 10 {
		t.Errorf("want 10 files: %v, %v", files, err)
	}
	for _, arch := range []string{"amd64", "arm64"} {
		t.Run(arch, func(t *testing.T) {
			checkMachO(t, r.unpack(t, "darwin", arch), arch)
			binary := r.unpack(t, "linux", arch)
			checkELF(t, binary, arch)
			r.checkPackage(t, binary, arch)
			r.checkImage(t, binary, arch)
			r.checkVersionCommand(t, binary, arch)
		})
	}
	t.Run("chart", func(t *testing.T) {
		chart := outputOf(t, r.dir, "tar", "-xzOf", "atoll-"+r.version+".tgz", "atoll/Chart.yaml")
		for _, want := range []string{"version: " + r.version, "appVersion: " + r.version} {
			if !slices.Contains(strings.Split(chart, "\n"), want) {
				t.Errorf("Chart.yaml lacks %q:\n%s", want, chart)
			}
		}
	})
}

// unpack unpacks a binary's archive, checks its license and the binary's build settings, and returns the binary's path.
func (r builtRelease) unpack(t *testing.T, goos, arch string) string {
	name := fmt.Sprintf("atoll_%s_%s_%s", r.version, goos, arch)
	outputOf(t, r.dir, "tar", "-xzf", name+".tar.gz", "-C", r.unpacked)
	outputOf(t, ".", "cmp", "../../LICENSE", filepath.Join(r.unpacked, name, "LICENSE"))
	binary := filepath.Join(r.unpacked, name, "atoll")
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		t.Fatal(err)
	}
	for key, value := range map[string]string{
		"GOOS": goos, "GOARCH": arch, "CGO_ENABLED": "0", "-trimpath": "true", "vcs.revision": r.revision, "vcs.modified": "false",
	} {
		if !slices.Contains(info.Settings, debug.BuildSetting{Key: key, Value: value}) {
			t.Errorf("%s was not built with %s=%s: %v", name, key, value, info.Settings)
		}
	}
	return binary
}

func checkELF(t *testing.T, binary, arch string) {
	f, err := elf.Open(binary)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if want := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[arch]; f.Machine != want {
		t.Errorf("the Linux binary is for %v, want %v", f.Machine, want)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP || p.Type == elf.PT_DYNAMIC {
			t.Errorf("the Linux binary is not static: it has %v", p.Type)
		}
	}
}

// checkMachO allows the system's own libraries, because macOS has no fully static programs.
func checkMachO(t *testing.T, binary, arch string) {
	f, err := macho.Open(binary)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if want := map[string]macho.Cpu{"amd64": macho.CpuAmd64, "arm64": macho.CpuArm64}[arch]; f.Cpu != want {
		t.Errorf("the macOS binary is for %v, want %v", f.Cpu, want)
	}
	libraries, err := f.ImportedLibraries()
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range libraries {
		if !strings.HasPrefix(l, "/usr/lib/") && !strings.HasPrefix(l, "/System/Library/") {
			t.Errorf("the macOS binary needs %s", l)
		}
	}
}

func (r builtRelease) checkPackage(t *testing.T, binary, arch string) {
	// Debian sorts a prerelease before its release if a tilde separates the suffix.
	version := strings.Replace(r.version, "-", "~", 1)
	name := fmt.Sprintf("atoll_%s_%s.deb", version, arch)
	if got, want := outputOf(t, r.dir, "dpkg-deb", "-W", "--showformat=${Version} ${Architecture}", name), version+" "+arch; got != want {
		t.Errorf("the package says %q, want %q", got, want)
	}
	root := t.TempDir()
	outputOf(t, r.dir, "dpkg-deb", "-x", name, root)
	outputOf(t, root, "cmp", binary, "usr/bin/atoll")
}

// checkImage loads the image, and runs a server from it if it is for this machine's architecture.
func (r builtRelease) checkImage(t *testing.T, binary, arch string) {
	image := fmt.Sprintf("atoll:%s-%s", r.version, arch)
	if out := outputOf(t, r.dir, "docker", "load", "-i", fmt.Sprintf("atoll_%s_image_%s.tar.gz", r.version, arch)); !strings.HasSuffix(out, image) {
		t.Fatalf("want the image %s: %s", image, out)
	}
	defer outputOf(t, ".", "docker", "rmi", image)
	const format = `{{.Os}}/{{.Architecture}} {{index .Config.Labels "org.opencontainers.image.version"}} {{index .Config.Labels "org.opencontainers.image.revision"}}`
	if got, want := outputOf(t, ".", "docker", "inspect", "-f", format, image), "linux/"+arch+" "+r.version+" "+r.revision; got != want {
		t.Errorf("the image says %q, want %q", got, want)
	}

	container := outputOf(t, ".", "docker", "create", image)
	defer outputOf(t, ".", "docker", "rm", "-f", "-v", container)
	root := t.TempDir()
	outputOf(t, root, "docker", "cp", container+":/atoll", ".")
	outputOf(t, root, "cmp", binary, "atoll")
	if arch != runtime.GOARCH {
		return
	}
	cluster.MustDocker(t, "start", container)
	cluster.WaitFor(t, func() bool {
		out, err := cluster.Docker(t, "exec", container, "/atoll", "cli", "SET", "k", "v")
		return err == nil && strings.Contains(out, "OK")
	})
}

// checkVersionCommand runs a Linux binary. For another architecture it needs Debian's qemu-user.
func (r builtRelease) checkVersionCommand(t *testing.T, binary, arch string) {
	command := []string{binary, "version"}
	if arch != runtime.GOARCH {
		qemu := map[string]string{"amd64": "qemu-x86_64", "arm64": "qemu-aarch64"}[arch]
		if !cluster.Has(t, "qemu-user", qemu, "--version") {
			return
		}
		command = slices.Insert(command, 0, qemu)
	}
	if got, want := outputOf(t, ".", command[0], command[1:]...), "atoll "+r.version+" "+r.revision+" "; !strings.HasPrefix(got, want) {
		t.Errorf("atoll version prints %q, want the prefix %q", got, want)
	}
}

// releaseStub stands in for each program that deploy/release builds with. It fails if its command line contains $FAIL.
// As "go build", it copies LICENSE to the output file, so that a test can see which version of the source was built.
const releaseStub = `#!/bin/sh
case "$0 $*" in *"${FAIL:-no failure}"*) exit 1 ;; esac
while [ $# -gt 0 ]; do
  if [ "$1" = -o ]; then cp LICENSE "$2"; fi
  shift
done
`

// releaseRepository sets up a repository with deploy/release and stubs, at version 1.2.3, in the current directory.
const releaseRepository = `
mkdir -p bin deploy/package cmd/atoll/internal/cli
cp "$SCRIPT" deploy/release
for stub in bin/go bin/docker deploy/image deploy/package/build; do
  printf %s "$STUB" >$stub
  chmod +x $stub
done
echo 'const Version = "1.2.3"' >cmd/atoll/internal/cli/version.go
echo committed >LICENSE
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
	script, err := filepath.Abs("../../deploy/release")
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
		{"no Docker", "export FAIL='docker info'", "need a running Docker daemon", false},
		{"chart fails", "export FAIL=helm", failed, false},
		{"last binary fails", "export FAIL=darwin_arm64", failed, false},
		{"package fails", "export FAIL=package/build", failed, false},
		{"image fails", "export FAIL=deploy/image", failed, false},
		{"last save fails", "export FAIL='save atoll:1.2.3-arm64'", failed, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			outputOf(t, dir, "mkdir", "repository", "out")
			cmd := exec.Command("sh", "-ec", releaseRepository+tt.prepare+"\nPATH=$PWD/bin:$PATH deploy/release ../out")
			cmd.Dir = filepath.Join(dir, "repository")
			// The caller's git variables and configuration must not reach the test's repository.
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "TMPDIR=" + dir, "SCRIPT=" + script, "STUB=" + releaseStub}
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
