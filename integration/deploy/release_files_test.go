package deploy

import (
	"debug/buildinfo"
	"debug/elf"
	"debug/macho"
	"fmt"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// unpack unpacks a binary's archive, and returns the binary's path.
func (r builtRelease) unpack(t *testing.T, goos, arch string) string {
	name := fmt.Sprintf("atoll_%s_%s_%s", r.version, goos, arch)
	dir := t.TempDir()
	outputOf(t, r.dir, "tar", "-xzf", name+".tar.gz", "-C", dir)
	return filepath.Join(dir, name, "atoll")
}

// checkArchive checks the build settings of an unpacked binary, and that the notices and the list of dependencies have all its modules.
func (r builtRelease) checkArchive(t *testing.T, binary, goos, arch string) {
	dir := filepath.Dir(binary)
	name := filepath.Base(dir)
	outputOf(t, ".", "cmp", "../../LICENSE", filepath.Join(dir, "LICENSE"))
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

	list := cluster.ReadText(filepath.Join(r.dir, "atoll_"+r.version+"_dependencies.txt"))
	_, section, found := strings.Cut(list, name+"/atoll: "+info.GoVersion+"\n")
	if !found || len(info.Deps) == 0 {
		t.Fatalf("the list of dependencies lacks %s, which has %d modules:\n%s", name, len(info.Deps), list)
	}
	section, _, _ = strings.Cut(section, "\natoll_")
	notices := cluster.ReadText(filepath.Join(dir, noticesFile))
	for _, module := range info.Deps {
		if !strings.Contains(section, module.Path+"\t"+module.Version+"\t"+module.Sum+"\n") || module.Sum == "" {
			t.Errorf("the list of dependencies of %s lacks %+v", name, *module)
		}
		if !strings.Contains(notices, "= "+module.Path+"@"+module.Version+": ") {
			t.Errorf("the notices of %s lack %s", name, module.Path)
		}
	}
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

// debianVersion has a tilde before a suffix, so that Debian sorts a prerelease before its release.
func (r builtRelease) debianVersion() string { return strings.Replace(r.version, "-", "~", 1) }

func (r builtRelease) packageFile(arch string) string {
	return filepath.Join(r.dir, fmt.Sprintf("atoll_%s_%s.deb", r.debianVersion(), arch))
}

func (r builtRelease) checkPackage(t *testing.T, binary, arch string) {
	name := r.packageFile(arch)
	if got, want := outputOf(t, r.dir, "dpkg-deb", "-W", "--showformat=${Version} ${Architecture}", name), r.debianVersion()+" "+arch; got != want {
		t.Errorf("the package says %q, want %q", got, want)
	}
	root := t.TempDir()
	outputOf(t, r.dir, "dpkg-deb", "-x", name, root)
	outputOf(t, root, "cmp", binary, "usr/bin/atoll")
	outputOf(t, root, "cmp", filepath.Join(filepath.Dir(binary), noticesFile), "usr/share/doc/atoll/"+noticesFile)
}

// checkImage loads the image, and runs a server from it if it is for this machine's architecture.
func (r builtRelease) checkImage(t *testing.T, binary, arch string) {
	needDocker(t)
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
	for _, name := range []string{"atoll", "LICENSE", noticesFile} {
		outputOf(t, root, "docker", "cp", container+":/"+name, ".")
		outputOf(t, root, "cmp", filepath.Join(filepath.Dir(binary), name), name)
	}
	if arch != runtime.GOARCH {
		return
	}
	cluster.MustDocker(t, "start", container)
	cluster.WaitFor(t, func() bool {
		out, err := cluster.Docker(t, "exec", container, "/atoll", "cli", "SET", "k", "v")
		return err == nil && strings.Contains(out, "OK")
	})
}

// checkChart compares the chart's archive with deploy/helm, and has Helm read it.
func (r builtRelease) checkChart(t *testing.T) {
	archive := filepath.Join(r.dir, "atoll-"+r.version+".tgz")
	t.Run("files", func(t *testing.T) {
		dir := t.TempDir()
		outputOf(t, dir, "tar", "-xzf", archive)
		outputOf(t, ".", "diff", "-r", "-x", "Chart.yaml", "../../deploy/helm", filepath.Join(dir, "atoll"))
		chart := cluster.ReadText(filepath.Join(dir, "atoll", "Chart.yaml"))
		for _, want := range []string{"version: " + r.version, "appVersion: " + r.version} {
			if !slices.Contains(strings.Split(chart, "\n"), want) {
				t.Errorf("Chart.yaml lacks %q:\n%s", want, chart)
			}
		}
	})
	t.Run("Helm", func(t *testing.T) {
		objects := outputOf(t, ".", "go", "run", "helm.sh/helm/v4/cmd/helm@v4.3.2", "template", "atoll", archive)
		if !strings.Contains(objects, "kind: StatefulSet") || !strings.Contains(objects, "atoll:"+r.version) {
			t.Errorf("want a StatefulSet with the image of this version:\n%s", objects)
		}
	})
}
