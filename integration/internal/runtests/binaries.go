package main

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// cacheDir returns a directory below the user's cache directory. All clones share it, as they share Go's caches.
func cacheDir(name string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "atoll-tests", name)
	return dir, os.MkdirAll(dir, 0o755)
}

// buildSettings describes what makes the same sources give other binaries.
func buildSettings(r request, env []string) (string, error) {
	cmd := exec.Command("go", "env", "GOFLAGS", "CGO_ENABLED", "GOARCH")
	cmd.Env = env
	cmd.Stderr = os.Stderr
	values, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go env: %w", err)
	}
	return fmt.Sprint(string(values), r.buildFlags()), nil
}

// lockBinaries returns the directory for the test binaries, which is locked until it is closed. Go doesn't link a binary that is
// up to date there.
//
// Each set of build settings has its own directory. A run that finds it locked takes another, because tests start their own
// binary again.
func lockBinaries(settings string) (*os.File, error) {
	sum := crc32.ChecksumIEEE([]byte(settings))
	for n := 1; ; n++ {
		name, err := cacheDir(fmt.Sprintf("binaries-%08x-%d", sum, n))
		if err != nil {
			return nil, err
		}
		dir, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		err = syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return dir, nil
		}
		_ = dir.Close() // It was only read.
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock %s: %w", name, err)
		}
	}
}
