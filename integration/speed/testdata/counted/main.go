// Command counted is atoll for TestIdleMinute, which builds it with -cover. At each SIGUSR1 it writes how often each block of code has
// run since the previous signal to the directory COUNTS_DIR/PID, which appears when it is complete.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/coverage"
	"strconv"
	"syscall"

	"github.com/atolldb/atoll/cmd/atoll/atolltest"
	"github.com/atolldb/atoll/internal/host/machine"
)

func main() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	go func() {
		for range signals {
			if err := writeCounts(filepath.Join(os.Getenv("COUNTS_DIR"), strconv.Itoa(os.Getpid()))); err != nil {
				log.Fatal(err)
			}
		}
	}()
	os.Exit(atolltest.Main(context.Background(), machine.Machine{}, os.Args[1:], os.Environ(), os.Stdin, os.Stdout, os.Stderr))
}

func writeCounts(dir string) error {
	temp := dir + ".tmp"
	if err := errors.Join(os.Mkdir(temp, 0o700), coverage.WriteMetaDir(temp), coverage.WriteCountersDir(temp), coverage.ClearCounters()); err != nil {
		return err
	}
	return os.Rename(temp, dir)
}
