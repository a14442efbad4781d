package reference

import (
	"encoding/json"
	"maps"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/host/race"
)

// TestFixedWork does what most tests do: it allocates, hashes, sorts, parses, and passes values between goroutines. A change of its
// cost changes every budget.
func TestFixedWork(t *testing.T) {
	t.Log("run", os.Getenv("ATOLL_TEST_RUN")) // The variable differs in each run of .ci/test, so Go never reuses this result.
	const keys = 10_000
	rounds := 300
	if race.Enabled {
		rounds = 50 // The race detector makes each round several times as expensive.
	}
	want := map[string]int{}
	for i := range keys {
		want["key:"+strconv.Itoa(i)] = i
	}
	encoded := make(chan []byte)
	go func() {
		defer close(encoded)
		for range rounds {
			text, err := json.Marshal(want)
			if err != nil {
				t.Error(err)
			}
			encoded <- text
		}
	}()
	for text := range encoded {
		var got map[string]int
		if err := json.Unmarshal(text, &got); err != nil || !maps.Equal(got, want) {
			t.Errorf("decoded %d of %d keys: %v", len(got), keys, err)
		}
	}
	time.Sleep(500 * time.Millisecond) // The processor time is sampled five times a second.
}
