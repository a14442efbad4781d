package simtest

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
)

// The child process needs this build tag and this linker flag (see mutex_waits.go). A test binary that has them is its own child.
// Any other builds its package's tests again, from the sources on disk and without an overlay that it may have had.
const (
	BuildTag   = "simulation"
	LinkerFlag = "-checklinkname=0"
)

// packageDir and startEnviron are the working directory and the environment before any test has changed them.
var (
	packageDir, _ = os.Getwd()
	startEnviron  = os.Environ()
)

// childBinary returns the path of the program that runs the simulations of this package.
var childBinary = sync.OnceValues(func() (string, error) {
	if builtForSimulation {
		return os.Executable()
	}
	args, err := buildArgs()
	if err != nil {
		return "", err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	// The path is the same in each run, so that Go doesn't link a binary that is up to date.
	key := sha256.Sum256([]byte(packageDir + strings.Join(args, " ")))
	path := filepath.Join(cache, "atoll-simulation", fmt.Sprintf("%s-%x.test", filepath.Base(packageDir), key[:6]))
	build := exec.Command("go", append(args, "-o", path)...)
	build.Dir = packageDir
	build.Env = startEnviron
	if output, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the tests for simulation: %w\n%s", err, output)
	}
	return path, nil
})

// buildArgs returns the arguments of the go command that builds the child with the settings of this binary.
func buildArgs() ([]string, error) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return nil, errors.New("the test binary doesn't record its build settings")
	}
	args := []string{"test", "-c", "-vet=off", "-ldflags=-s " + LinkerFlag}
	tags := []string{BuildTag}
	for _, setting := range info.Settings {
		switch setting.Key {
		case "-race", "-trimpath", "-gcflags":
			args = append(args, setting.Key+"="+setting.Value)
		case "-tags":
			tags = append(tags, setting.Value)
		}
	}
	return append(args, "-tags="+strings.Join(tags, ",")), nil
}
