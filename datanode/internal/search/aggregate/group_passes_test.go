package aggregate

import (
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search"
)

type chargedBytes int

func (c *chargedBytes) ChargeWorking(n int) { *c += chargedBytes(n) }

func TestBestGroupsInSeveralPasses(t *testing.T) {
	const docs, memory = 8000, 256 << 10
	for _, reducer := range []string{
		"COUNT 0", "SUM 1 @n", "STDDEV 1 @n", "QUANTILE 2 @n 0.5", "COUNT_DISTINCT 1 @t", "TOLIST 1 @t", "FIRST_VALUE 4 @t BY @n DESC", "RANDOM_SAMPLE 2 @n 5",
	} {
		for _, rest := range []string{"LIMIT 3 4", "SORTBY 2 @x DESC", "FILTER @g%3 APPLY @g*2 AS y SORTBY 1 @x LIMIT 5 7", "SORTBY 1 @x GROUPBY 0 REDUCE SUM 1 @g"} {
			steps := "APPLY @n%3001 AS g GROUPBY 1 @g REDUCE " + reducer + " AS x " + rest
			var inOnePass, inSeveral chargedBytes
			want := new(table).answer(&search.Meter{Memory: &inOnePass}, steps, docs, 100)
			got := new(table).answer(&search.Meter{Memory: &inSeveral, MemoryBytes: memory}, steps, docs, 100)
			if got != want || inSeveral > memory || inOnePass < 2*memory {
				t.Errorf("%s:\n%d bytes for %s\n%d bytes for %s", steps, inSeveral, got, inOnePass, want)
			}
		}
	}
}
