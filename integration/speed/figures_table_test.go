package speed

import (
	"cmp"
	"flag"
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/cmd/atoll/loadgen"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var (
	speedCommands = flag.String("speed.commands", ".*", "the commands of the subtest table: a regular expression for the whole name, such as 'z.*|xinfo stream'")
	speedSizes    = flag.String("speed.sizes", "10,1000", "the numbers of elements in the subtest table, each at least 10")
	speedAddr     = flag.String("speed.addr", "", "a running Atoll for the subtests table and bullmq; its keys table:* or bull:speed:* are deleted")
	speedToken    = flag.String("speed.token", "", "the token for -speed.addr")
)

const (
	templateConns = 50
	// smallSizeMax is the largest size of which a step chooses among several values.
	smallSizeMax = 1000
	// smallCopies is the number of values up to that size. It is prime, so that the choice of a value says nothing about the element.
	smallCopies = 11
)

// measureTable walks the command table, and compares each data command with redis-server on values that are being changed.
//
// Fifty connections repeat a step without pipelining. A step is a read after a write, or a write with the command that restores the
// size, so a ratio is that of the whole step. Each line starts with new values. Up to 1,000 elements, a step chooses one of 11 values,
// and above that there is one. Steps that remove their key have a value for each connection. With long replies the client can be the
// limit, and the processor times then say more than the rates.
//
// A round lasts a tenth of -speed.run, so the rates of writes are those of a burst.
// With 100,000 elements, confirm a low ratio by measuring that command alone, and with longer rounds.
func measureTable(t *testing.T) []tableLine {
	selected, err := regexp.Compile("(?i)^(" + *speedCommands + ")$")
	cluster.Must(t, err)
	walk := walkTable(t)
	servers := startRivals(t)
	var lines []tableLine
	for field := range strings.SplitSeq(*speedSizes, ",") {
		size, err := strconv.Atoi(field)
		if err != nil || size < 10 {
			t.Fatalf("-speed.sizes: %q is not a number of at least 10", field)
		}
		for _, row := range walk.rows {
			if !selected.MatchString(row.command) {
				continue
			}
			t.Run(row.command+"-"+field, func(t *testing.T) {
				value := tableValue{fixture: row.fixture, size: size, conns: templateConns}
				for _, server := range servers {
					value.create(t, server)
				}
				result := alternate(t, servers, loadgen.Load{Workload: value.workload(t, row.step), Duration: *speedRun / 10})
				lines = append(lines, tableLine{Command: row.command, Step: row.step, Size: size, comparison: result})
			})
		}
	}
	if len(lines) == 0 {
		t.Fatal("no command was measured")
	}
	slices.SortFunc(lines, func(a, b tableLine) int { return cmp.Compare(a.Ratio, b.Ratio) })
	t.Logf("redis-server 7.0 lacks %d commands: %s", len(walk.lacking), strings.Join(walk.lacking, ", "))
	t.Logf("%d commands are excluded: %s", len(walk.excluded), strings.Join(walk.excluded, "; "))
	printTableLines(t, lines)
	return lines
}

// Every data command has a step or is excluded by name. No step gets an error reply or changes the size of its value.
func TestTableSteps(t *testing.T) {
	sizetest.MediumOrLong(t)
	walk := walkTable(t)
	needLoadGenerator(t)
	server := clientOf(t, cluster.StartServer(t).RESPAddr, "")
	for _, row := range walk.rows {
		t.Run(row.command, func(t *testing.T) {
			value := tableValue{fixture: row.fixture, size: 10, conns: 2}
			value.create(t, server)
			runWorkload(t, server, loadgen.Load{Conns: value.conns, Requests: 60, Workload: value.workload(t, row.step)})
			if value.length == "" {
				return
			}
			command, _, _ := strings.Cut(value.length, " ")
			size, err := server.Do(t.Context(), command, "table:0").Int()
			if err != nil || size != value.size {
				t.Errorf("the size is %d, want %d: %v", size, value.size, err)
			}
		})
	}
}

func needLoadGenerator(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the load generator runs only on Linux")
	}
}

// tableRow is the step that measures a command.
type tableRow struct {
	command, step string
	fixture       fixture
}

// tableWalk divides the data commands into those that are measured and those that are not.
type tableWalk struct {
	rows              []tableRow
	lacking, excluded []string
}

func walkTable(t *testing.T) (walk tableWalk) {
	var unused []tableRow
	for _, f := range fixtures() {
		for _, read := range f.reads {
			unused = append(unused, tableRow{step: f.change + " | !" + read, fixture: f})
		}
		for _, step := range f.writes {
			unused = append(unused, tableRow{step: step, fixture: f})
		}
	}
	for _, spec := range family.Specs() {
		for _, name := range runnableNames(spec) {
			marked := "!" + strings.ToUpper(name) + " "
			i := slices.IndexFunc(unused, func(row tableRow) bool { return strings.Contains(row.step+" ", marked) })
			switch {
			case redisLacks(spec.Group, name):
				walk.lacking = append(walk.lacking, name)
			case unmeasured()[name] != "":
				walk.excluded = append(walk.excluded, name+" "+unmeasured()[name])
			case i < 0:
				t.Errorf("%s has no step: add one to fixtures, or name it in unmeasured or redisLacks", name)
			default:
				unused[i].command = name
				walk.rows = append(walk.rows, unused[i])
				unused = slices.Delete(unused, i, i+1)
			}
		}
	}
	for _, row := range unused {
		t.Errorf("no command uses the step %q", row.step)
	}
	return walk
}

// runnableNames returns the full names of a command and its subcommands, without those that only group or list others.
func runnableNames(spec family.Spec) (names []string) {
	if spec.Run != nil || len(spec.Subs) == 0 {
		names = append(names, spec.Name)
	}
	for _, sub := range spec.Subs {
		if sub.Name != "help" {
			names = append(names, spec.Name+" "+sub.Name)
		}
	}
	return names
}

// tableValue is a fixture at one size.
type tableValue struct {
	fixture
	size, conns int
}

// copies returns how many values the connections use.
func (v tableValue) copies() int {
	if v.private {
		return v.conns
	}
	if v.shared || v.size > smallSizeMax {
		return 1
	}
	return smallCopies
}

// workload returns the workload that repeats a step.
func (v tableValue) workload(t *testing.T, step string) loadgen.Workload {
	if v.private {
		return v.expand(t, step, "table:<own>")
	}
	return v.expand(t, step, fmt.Sprintf("table:<random:%d>", v.copies()))
}

// expand replaces the abbreviations in a step.
func (v tableValue) expand(t *testing.T, step, key string) loadgen.Workload {
	size := strconv.Itoa(v.size)
	text := strings.NewReplacer("!", "", "@", key, "#", "<random:"+size+">", "$n", size, "$v", "<value>").Replace(step)
	workload, err := loadgen.Template{Text: text}.Workload(1, v.size)
	cluster.Must(t, err)
	workload.Distinct = true
	return workload
}

// create replaces the keys of the previous line by this line's values.
func (v tableValue) create(t *testing.T, server *redis.Client) {
	const elementsPerCommand = 500
	deleteKeys(t, server, "table:*")
	var commands []string
	for i := 0; i < v.size && v.fill != ""; i++ {
		number := strconv.Itoa(i)
		if v.element == "" || i%elementsPerCommand == 0 {
			commands = append(commands, strings.ReplaceAll(v.fill, "#", number))
		}
		commands[len(commands)-1] += " " + strings.ReplaceAll(v.element, "#", number)
	}
	if v.finish != "" {
		commands = append(commands, v.finish)
	}
	fill := v.expand(t, strings.Join(commands, ";"), "table:<count>")
	runWorkload(t, server, loadgen.Load{Conns: v.copies(), Requests: int64(v.copies()), Workload: fill})
}

// tableLine is the result for a command at one size.
type tableLine struct {
	Command string `json:"command"`
	Step    string `json:"step"`
	Size    int    `json:"elements"`
	comparison
}

func printTableLines(t *testing.T, lines []tableLine) {
	w := table(t, "command\telements\t"+comparisonHead+"\tstep")
	for _, line := range lines {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\n", line.Command, line.Size, line.cells(), line.Step)
	}
}

// startRivals returns clients of Atoll and of the server that it is compared with, in that order.
func startRivals(t *testing.T) [2]*redis.Client {
	atoll := endpoint{addr: *speedAddr}
	if atoll.addr == "" {
		_, atoll = setup{}.startAtoll(t, *speedProgram)
	}
	return [2]*redis.Client{clientOf(t, atoll.addr, *speedToken), clientOf(t, startPeer(t).addr, "")}
}

func clientOf(t *testing.T, addr, token string) *redis.Client {
	client := cluster.NewRedis(&redis.Options{Addr: addr, Password: token, ReadTimeout: cluster.ReadyWait})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func deleteKeys(t *testing.T, server *redis.Client, pattern string) {
	keys, err := server.Keys(t.Context(), pattern).Result()
	cluster.Must(t, err)
	for chunk := range slices.Chunk(keys, 1000) {
		cluster.Must(t, server.Del(t.Context(), chunk...).Err())
	}
}

// runWorkload runs a load, by default without pipelining. An error reply fails the test.
func runWorkload(t *testing.T, server *redis.Client, load loadgen.Load) *loadgen.Result {
	t.Helper()
	load.Addr = server.Options().Addr
	load.Token = server.Options().Password
	load.Pipeline = max(load.Pipeline, 1)
	result, err := load.Run(t.Context())
	cluster.Must(t, err)
	if result.Errors > 0 {
		t.Fatalf("%s sent %d error replies: %s", load.Addr, result.Errors, result.Error)
	}
	return result
}

// comparison holds the medians of alternating rounds. The arrays have Atoll first.
type comparison struct {
	Ratio float64    `json:"ratio"`
	Rate  [2]float64 `json:"steps_per_second"`
	CPU   [2]float64 `json:"cpu_us"` // The server's processor time per step, in microseconds.
}

const comparisonHead = "ratio\tatoll/s\tpeer/s\tatoll cpu us\tpeer cpu us"

func (c comparison) cells() string {
	return fmt.Sprintf("%.3f\t%.0f\t%.0f\t%.1f\t%.1f", c.Ratio, c.Rate[0], c.Rate[1], c.CPU[0], c.CPU[1])
}

// alternate measures a load's workload on both servers, in rounds of its duration. Each first gets a step per connection that is not counted.
func alternate(t *testing.T, servers [2]*redis.Client, load loadgen.Load) (c comparison) {
	load.Conns = templateConns
	for _, server := range servers {
		runWorkload(t, server, loadgen.Load{Conns: templateConns, Requests: templateConns, Workload: load.Workload})
	}
	var rates, cpus [2][]float64
	var ratios []float64
	for round := range *speedRounds {
		for i := range servers {
			side := (i + round) % len(servers)
			load.Seed = uint64(round + 1)
			result := runWorkload(t, servers[side], load)
			rates[side] = append(rates[side], result.Rate())
			cpus[side] = append(cpus[side], microseconds(result.CPU)/float64(result.Requests))
		}
		ratios = append(ratios, rates[0][round]/rates[1][round])
	}
	c.Ratio = median(ratios)
	for side := range servers {
		c.Rate[side] = median(rates[side])
		c.CPU[side] = median(cpus[side])
	}
	return c
}
