package deploy

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
)

var (
	testRelease = flag.Bool("release", false, "build a release of the current commit, and try its files")
	releaseDir  = flag.String("release.dir", "", "with -release, the absolute path of a release of the current commit to try instead")
)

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

func needDocker(t *testing.T) {
	t.Helper()
	cluster.NeedProbe(t, "docker", nil, "docker", "info")
}

// builtRelease is the result of deploy/release.
type builtRelease struct {
	dir      string
	version  string
	revision string
}

// TestRelease runs deploy/release, and tries every file that it makes.
func TestRelease(t *testing.T) {
	if !*testRelease {
		t.Skip("a release is built with -release")
	}
	cluster.NeedProgram(t, "dpkg-deb")
	r := builtRelease{
		dir:      *releaseDir,
		version:  strings.Fields(outputOf(t, ".", programtest.Path(t), "version"))[1],
		revision: outputOf(t, ".", "git", "rev-parse", "HEAD"),
	}
	if r.dir == "" {
		r.dir = t.TempDir()
		outputOf(t, ".", "../../deploy/release", r.dir)
	}

	t.Run("checksums", r.checkChecksums)
	t.Run("second build", r.checkSecondBuild)
	for _, arch := range []string{"amd64", "arm64"} {
		t.Run("darwin_"+arch, func(t *testing.T) {
			binary := r.unpack(t, "darwin", arch)
			r.checkArchive(t, binary, "darwin", arch)
			checkMachO(t, binary, arch)
		})
		t.Run("linux_"+arch, func(t *testing.T) {
			binary := r.unpack(t, "linux", arch)
			r.checkArchive(t, binary, "linux", arch)
			checkELF(t, binary, arch)
			r.checkPackage(t, binary, arch)
			t.Run("image", func(t *testing.T) { r.checkImage(t, binary, arch) })
			t.Run("version", func(t *testing.T) { r.checkVersionCommand(t, binary, arch) })
		})
	}
	t.Run("installed package", func(t *testing.T) { checkInstalledPackage(t, r.packageFile(runtime.GOARCH)) })
	t.Run("both architectures", func(t *testing.T) {
		arm := newProgram(t, r.unpack(t, "linux", "arm64"), "arm64")
		amd := newProgram(t, r.unpack(t, "linux", "amd64"), "amd64")
		t.Run("main job", func(t *testing.T) { checkMainJob(t, arm, amd) })
		t.Run("arithmetic", func(t *testing.T) { checkArithmetic(t, arm, amd) })
	})
	t.Run("vector kernels", checkVectorKernels)
	t.Run("chart", r.checkChart)
}

func (r builtRelease) checkChecksums(t *testing.T) {
	// The other subtests open ten files by name, so these counts leave room for no other file.
	if sums := outputOf(t, r.dir, "sha256sum", "--strict", "-c", "SHA256SUMS"); len(strings.Split(sums, "\n")) != 10 {
		t.Errorf("want 10 checksums:\n%s", sums)
	}
	if files, err := os.ReadDir(r.dir); err != nil || len(files) != 11 {
		t.Errorf("want 11 files: %v, %v", files, err)
	}
}

// secondBuild builds the commit $2 of the repository $1 as another person might: later, in other directories, and with other settings.
const secondBuild = `
umask 077
git clone -q --no-checkout "$1" checkout
git -C checkout checkout -q --detach "$2"
mkdir tmp
export TMPDIR=$PWD/tmp TZ=Pacific/Kiritimati LC_ALL=$3 SOURCE_DATE_EPOCH=1 TAR_OPTIONS=--format=pax GZIP=-1
export CGO_ENABLED=1 GOFLAGS=-tags=purego GOAMD64=v2 GOARM64=v8.1 GOMAXPROCS=3
checkout/deploy/release files
`

// checkSecondBuild requires that another build is equal byte for byte. Both share Go's build cache, so the program is linked again,
// but not compiled again.
func (r builtRelease) checkSecondBuild(t *testing.T) {
	// Unlike the locale C, this one sorts without regard to case and punctuation. It needs Debian's package locales.
	const locale = "de_DE.UTF-8"
	locales := t.TempDir()
	cluster.NeedProbe(t, "locales", nil, "localedef", "-i", "de_DE", "-f", "UTF-8", filepath.Join(locales, locale))
	t.Setenv("LOCPATH", locales)

	dir := t.TempDir()
	outputOf(t, dir, "sh", "-ec", secondBuild, "sh", outputOf(t, ".", "git", "rev-parse", "--show-toplevel"), r.revision, locale)
	outputOf(t, dir, "diff", "-r", r.dir, "files")
}

func (r builtRelease) checkVersionCommand(t *testing.T, binary, arch string) {
	got := outputOf(t, ".", newProgram(t, binary, arch).path, "version")
	if want := "atoll " + r.version + " " + r.revision + " "; !strings.HasPrefix(got, want) {
		t.Errorf("atoll version prints %q, want the prefix %q", got, want)
	}
}
