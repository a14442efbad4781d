package deploy

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// calculations are commands that store or return the results of floating-point arithmetic, separated by semicolons. X and Y stand
// for random numbers between 0 and 80, and RATE for one between 0 and 0.5.
var calculations = map[string]string{
	"increments":   "INCRBYFLOAT k X; HINCRBYFLOAT h f Y; ZINCRBY z X m",
	"weights":      "ZADD a X m; ZADD b Y m; ZUNIONSTORE k 2 a b WEIGHTS Y X; ZSCORE k m",
	"distances":    "GEOADD g X Y m; GEOPOS g m; GEOSEARCHSTORE k g FROMLONLAT Y X BYRADIUS 20000 km STOREDIST; ZSCORE k m",
	"HyperLogLog":  "PFADD k X Y; PFCOUNT k",
	"Bloom":        "DEL k; BF.RESERVE k RATE 10; BF.SCANDUMP k 0",
	"t-digest":     "DEL k; TDIGEST.CREATE k; TDIGEST.ADD k X Y RATE; TDIGEST.CDF k 20; TDIGEST.QUANTILE k RATE",
	"time series":  "DEL k; TS.ADD k 1 X; TS.ADD k 2 Y; TS.ADD k 5 RATE; TS.RANGE k - + AGGREGATION std.s 10; TS.RANGE k - + AGGREGATION twa 10",
	"Lua's power":  "EVAL return(('%.17g'):format(ARGV[1]^ARGV[2])) 0 X Y",
	"Lua's exp":    "EVAL return(('%.17g'):format(math.exp(ARGV[1]))) 0 X",
	"Lua's modulo": "EVAL return(tostring(tonumber(ARGV[1])%0):sub(-3)..(ARGV[1]*1e30)%tonumber(ARGV[2])) 0 X Y",
	"Lua's log":    "EVAL return(('%.17g'):format(math.log(ARGV[1]))) 0 X",
}

// checkArithmetic requires the same bits from both programs. Go fuses a multiplication and an addition on arm64, unless the product
// is converted, and the fused operation rounds differently.
func checkArithmetic(t *testing.T, arm, amd program) {
	cluster.TolerateStalls(t)
	armServer := arm.start(t, cluster.NewProcess(t, "server"))
	amdServer := amd.start(t, cluster.NewProcess(t, "server"))
	for name, calculation := range calculations {
		t.Run(name, func(t *testing.T) {
			commands := append([]string{"FLUSHALL"}, withRandomNumbers(calculation)...)
			got := runPipeline(t, armServer, commands)
			want := runPipeline(t, amdServer, commands)
			var differences []string
			for i := range want {
				if got[i] != want[i] {
					differences = append(differences, fmt.Sprintf("%s: %q on arm64, %q on amd64", commands[i], got[i], want[i]))
				}
			}
			if len(differences) > 0 {
				t.Errorf("%d replies differ, first that to %s", len(differences), differences[0])
			}
		})
	}
}

func withRandomNumbers(calculation string) (commands []string) {
	// The seed is fixed, because some functions refine a result of package math, which may differ between processors. In rare cases,
	// that could change their last bit.
	random := rand.New(rand.NewPCG(1, 0))
	number := func(limit float64) string { return fmt.Sprint(limit * random.Float64()) }
	for range 500 {
		numbers := strings.NewReplacer(" X", " "+number(80), " Y", " "+number(80), " RATE", " "+number(0.5))
		commands = append(commands, strings.Split(numbers.Replace(calculation), "; ")...)
	}
	return commands
}

// runPipeline returns the commands' replies as text. None may be an error.
func runPipeline(t *testing.T, node *cluster.Process, commands []string) (replies []string) {
	pipe := node.Redis("").Pipeline()
	var results []*redis.Cmd
	for _, command := range commands {
		results = append(results, pipe.Do(t.Context(), cluster.RedisArgs(command)...))
	}
	_, err := pipe.Exec(t.Context())
	cluster.Must(t, err)
	for _, result := range results {
		replies = append(replies, fmt.Sprint(result.Val()))
	}
	return replies
}
