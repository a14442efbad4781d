package command_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/tidwall/redcon"
)

// A rule writes its destination while other clients do so too. Whether or not a request gets that lock at once, it must take effect
// exactly once, and lose none of the others' writes.
func TestRuleCompetesForItsDestination(t *testing.T) {
	const rounds, direct = 300, 1_000_000
	for name, form := range map[string]func(add string) []string{
		"pipeline": func(add string) []string { return []string{"INCR n", add, "GET b"} },
		"shared":   func(add string) []string { return []string{"INCR n", add} },
		"MULTI":    func(add string) []string { return []string{"INCR n", "MULTI", add, "EXEC"} },
		"script": func(add string) []string {
			return []string{"INCR n", "EVAL return(redis.call(unpack(ARGV))) 1 {a}raw " + add}
		},
	} {
		for _, sharded := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",sharded=", sharded), func(t *testing.T) {
				b := commandtest.New(t)
				if sharded {
					b.InstallShards(t, nil, 1, 1, 1, 1)
				}
				s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
				b.Pipeline(t, s, exectest.Words("TS.CREATE {a}raw", "TS.CREATE {a}sum", "TS.CREATERULE {a}raw {a}sum AGGREGATION sum 1")...)
				var writer sync.WaitGroup
				writer.Go(func() {
					for i := range 4 * rounds {
						b.Do(t, other, "TS.ADD", "{a}sum", fmt.Sprint(direct+i), "1")
					}
				})
				for i := range rounds + 1 {
					lines, got := form(fmt.Sprint("TS.ADD {a}raw ", i, " 1")), ""
					if name == "shared" { // A shared batch leaves the commands that it must restart to the connection.
						got = executeShared(t, b.Executor.NewBatcher(), []*command.Session{s}, [][]redcon.Command{pipelineOf(lines...)})[0]
						lines = lines[strings.Count(got, "\n"):]
					}
					if got += b.Pipeline(t, s, exectest.Words(lines...)...); !strings.HasPrefix(got, fmt.Sprintf(":%d\r\n", i+1)) || !strings.Contains(got, fmt.Sprintf(":%d\r\n", i)) {
						t.Errorf("round %d: %q", i, got)
					}
				}
				writer.Wait()
				if got := b.Do(t, s, "TS.RANGE", "{a}sum", "-", "+"); !strings.HasPrefix(got, fmt.Sprintf("*%d\r\n", 5*rounds)) {
					t.Errorf("the destination has %.8q samples, want %d", got, 5*rounds)
				}
			})
		}
	}
}
