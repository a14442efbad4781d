// Command runtests is the program behind .ci/test. It runs the tests of `go test`, and adds three things:
//
//   - It keeps the linked test binaries, because linking takes almost as long as the quick tier (binaries.go).
//   - It tells Go's test cache about the inputs of other programs that tests start (inputs.go).
//   - It measures each package's processor time (meter.go), and fails if one exceeds its budget (budget.go).
//
// It sets no flag that changes how the product is compiled, so it shares Go's build cache with `go run` and `go test`.
//
// The arguments are package patterns, by default ./..., followed by flags of go test. It must run in the module's root.
// In the quick tier, a pattern with "..." leaves out the packages that .ci/budgets marks with "omit".
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/atolldb/atoll/internal/testkit/simtest"
)

func main() {
	began := time.Now()
	err := run(parseArgs(os.Args[1:]))
	elapsed := int(time.Since(began).Seconds())
	if err != nil {
		fmt.Fprintf(os.Stderr, "%v\nfailed after %ds\n", err, elapsed)
		os.Exit(1)
	}
	fmt.Printf("passed after %ds\n", elapsed)
}

// request is the command line.
type request struct {
	patterns []string
	flags    []string // Of go test.
}

func parseArgs(args []string) request {
	firstFlag := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") })
	if firstFlag < 0 {
		firstFlag = len(args)
	}
	r := request{patterns: args[:firstFlag], flags: args[firstFlag:]}
	if len(r.patterns) == 0 {
		r.patterns = []string{"./..."}
	}
	return r
}

func (r request) race() bool { return slices.Contains(r.flags, "-race") }

// names reports whether a pattern is the package's own folder or import path.
func (r request) names(folder string) bool {
	return slices.ContainsFunc(r.patterns, func(pattern string) bool {
		pattern = path.Clean(pattern)
		return pattern == folder || strings.HasSuffix(pattern, "/"+folder)
	})
}

// buildFlags returns the flags that choose what is compiled. The tag only concerns tests: with it and simtest.LinkerFlag, a test
// binary runs its simulations itself.
func (r request) buildFlags() []string {
	if r.race() {
		return []string{"-race", "-tags=pebblegozstd," + simtest.BuildTag} // Like a release, and so without the C version of zstd.
	}
	return []string{"-tags=" + simtest.BuildTag}
}

// timeouts differ on purpose. Go's test cache keeps one list of inputs for each binary and its flags, so the results of two tiers
// with equal flags would replace each other.
var timeouts = map[string]string{"quick": "20m", "medium": "30m", "long": "2h"}

func currentTier() string {
	isOn := func(variable string) bool {
		on, _ := strconv.ParseBool(os.Getenv(variable)) // The tests report a bad value.
		return on
	}
	switch {
	case isOn("ATOLL_LONG"):
		return "long"
	case isOn("ATOLL_MEDIUM"):
		return "medium"
	}
	return "quick"
}

// testFlags returns the flags of go test that the command line may override.
func (r request) testFlags() []string {
	linker := "-ldflags=-s " + simtest.LinkerFlag
	if r.race() && runtime.GOOS == "linux" {
		linker += " -linkmode=internal" // Go's own linker is faster than the system's, but can't link the C version of zstd.
	}
	// Many tests wait more than they compute, so more of them run at once than there are processors.
	processors := runtime.GOMAXPROCS(0)
	return append(r.buildFlags(), linker, "-vet=off", "-timeout="+timeouts[currentTier()], "-p="+strconv.Itoa(processors+2), "-parallel="+strconv.Itoa(2*processors))
}

func run(r request) error {
	env := testEnviron(r)
	settings, err := buildSettings(r, env)
	if err != nil {
		return err
	}
	binaries, err := lockBinaries(settings)
	if err != nil {
		return err
	}
	defer binaries.Close()
	budgets, err := loadBudgets(r)
	if err != nil {
		return err
	}
	packages, err := choosePackages(r, env, budgets)
	if err != nil {
		return err
	}
	measured := measurements{column: budgets.column}
	measured.dir, err = cacheDir("measurements")
	if err != nil {
		return err
	}
	measured.buildIDs, err = compile(r, env, packages)
	if err != nil {
		return err
	}
	wasOverBudget := func(folder string) bool { return measured.last(folder) > budgets.of(folder) }
	budgets.sortForRun(packages)

	// After a signal, this process stays to record the costs, because the finished packages are cached by then.
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // A handler would undo nohup.
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	defer stop()
	costs := map[string]time.Duration{}
	var failures []error
	for _, b := range splitIntoBatches(packages, wasOverBudget) {
		cmd := exec.CommandContext(ctx, "go", b.args(r, binaries.Name())...)
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		cmd.Env = env
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		if err := runMetered(cmd, b.packages, costs); err != nil {
			failures = append(failures, fmt.Errorf("go test: %w", err))
		}
		if ctx.Err() != nil {
			return errors.Join(context.Cause(ctx), measured.record(costs, true))
		}
	}
	budgets.printMostExpensive(os.Stdout, costs)
	return errors.Join(append(failures, measured.record(costs, len(failures) > 0), budgets.check(costs))...)
}

// choosePackages returns the folders of the packages whose tests run. It adds the reference package only if budgets apply,
// because that package would refuse the flags of other packages' tests.
func choosePackages(r request, env []string, b budgets) (folders []string, err error) {
	// A package with an error stays in the list, so that go test reports it.
	const format = `{{if or .TestGoFiles .XTestGoFiles .Error}}{{.ImportPath}} {{.Dir}}{{end}}`
	out, err := goList(env, slices.Concat([]string{"-f", format}, r.buildFlags(), r.patterns))
	if err != nil {
		return nil, err
	}
	var omitted []string
	for line := range strings.Lines(out) {
		name, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		if dir == "" {
			return nil, fmt.Errorf("there is no package %s: name a folder, as in ./datanode/store", name)
		}
		folder := strings.TrimPrefix(name, modulePath+"/")
		if b.omitted[folder] && !r.names(folder) {
			omitted = append(omitted, folder)
		} else {
			folders = append(folders, folder)
		}
	}
	if len(omitted) > 0 {
		fmt.Printf("%s leaves these packages to a later tier: %s\n", budgetFile, strings.Join(omitted, " "))
	}
	if len(folders) == 0 {
		return nil, fmt.Errorf("no tests match %s", strings.Join(r.patterns, " "))
	}
	if b.column != "" && !slices.Contains(folders, referencePackage) {
		folders = append(folders, referencePackage)
	}
	return folders, nil
}

// compile fills Go's build cache, so that the compiler doesn't compete with the tests. go test reports what doesn't compile.
// It returns the build id of each folder's tests.
func compile(r request, env, folders []string) (buildIDs map[string]string, err error) {
	args := append(r.buildFlags(), "-export", "-test", "-f={{.ImportPath}} {{.BuildID}}", "-p="+strconv.Itoa(runtime.GOMAXPROCS(0)))
	env = append(slices.Clip(env), "GOMAXPROCS=1") // One thread for each package takes less processor time.
	out, err := goList(env, append(args, asPatterns(folders)...))
	if err != nil {
		return nil, err
	}
	buildIDs = map[string]string{}
	for line := range strings.SplitSeq(out, "\n") {
		if name, id, isTest := strings.Cut(line, ".test "); isTest {
			buildIDs[strings.TrimPrefix(name, modulePath+"/")] = id
		}
	}
	return buildIDs, nil
}

func goList(env, args []string) (string, error) {
	cmd := exec.Command("go", append([]string{"list", "-e"}, args...)...)
	cmd.Env = env
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go list: %w", err)
	}
	return string(out), nil
}

func asPatterns(folders []string) (patterns []string) {
	for _, folder := range folders {
		patterns = append(patterns, "./"+folder)
	}
	return patterns
}

const modulePath = "github.com/atolldb/atoll"

// batch is one call of go test.
type batch struct {
	// number names the folder of the binaries. A binary is named after the last element of its package's path, so packages with
	// equal names get different numbers.
	number   int
	uncached bool
	packages []string
}

// splitIntoBatches keeps the order of the packages within each batch.
func splitIntoBatches(packages []string, uncached func(folder string) bool) (batches []batch) {
	seen := map[string]int{}
	for _, folder := range packages {
		name := path.Base(folder)
		seen[name]++
		want := batch{number: seen[name], uncached: uncached(folder)}
		i := slices.IndexFunc(batches, func(b batch) bool { return b.number == want.number && b.uncached == want.uncached })
		if i < 0 {
			i = len(batches)
			batches = append(batches, want)
		}
		batches[i].packages = append(batches[i].packages, folder)
	}
	return batches
}

func (b batch) args(r request, binaries string) []string {
	args := append([]string{"test", fmt.Sprintf("-o=%s/%d/", binaries, b.number)}, r.testFlags()...)
	if b.uncached {
		args = append(args, "-count=1")
	}
	return slices.Concat(args, asPatterns(b.packages), r.flags)
}
