// Package cluster is the harness of the integration tests. It starts nodes, connects to them as a client or an operator
// would, and ends them with the test. The nodes are real processes on loopback ports, or simulated ones inside simulation.Run.
//
// Helpers fail the test instead of returning an error, unless the error is what a test looks at. Nothing waits for a
// fixed time: helpers poll a condition with a deadline that only a hung process misses.
package cluster

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"testing"

	"github.com/redis/go-redis/v9/logging"
)

// Main is the TestMain of every package that uses the harness.
func Main(m *testing.M) {
	logging.Disable() // go-redis logs every failed dial, and the tests poll nodes that are down.

	// The tests wait more than they compute, so two run per processor. An explicit -parallel overrides this.
	if err := flag.Set("test.parallel", strconv.Itoa(2*runtime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
	if m.Run() != 0 || HasTestFilter() || flag.Lookup("test.list").Value.String() != "" {
		return
	}
	if missing := missingCases(); len(missing) > 0 {
		fmt.Fprintln(os.Stderr, "FAIL: these cases should run below the long tier, but no subtest has their names:", missing)
		os.Exit(1)
	}
}

// HasTestFilter reports whether -run or -skip chooses among the tests.
func HasTestFilter() bool {
	return flag.Lookup("test.run").Value.String() != "" || flag.Lookup("test.skip").Value.String() != ""
}
