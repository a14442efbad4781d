package cluster

import (
	"errors"
	"os"
	"testing"
)

// StartRediSearch starts redis-server with the module that ATOLL_REDISEARCH names, and without the limits that make its results
// partial. Without that variable it skips the test, or fails it if ATOLL_REQUIRE names redisearch.
func StartRediSearch(t *testing.T) (addr string) {
	t.Helper()
	module := os.Getenv("ATOLL_REDISEARCH")
	if module == "" {
		Need(t, "redisearch", errors.New("ATOLL_REDISEARCH does not name the module"))
	}
	addr, _ = StartRedis(t, "redis-server", "--loadmodule", module, "TIMEOUT", "0", "MAXPREFIXEXPANSIONS", "100000")
	return addr
}
