package speed

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
)

// publisher formats the figures as Markdown.
type publisher struct {
	t *testing.T
	*figures
}

// pages returns the generated blocks, by page and name.
func (p publisher) pages() map[string]map[string]string {
	return map[string]map[string]string{
		"README.md": {
			"peers":    p.peers(),
			"headline": p.headline(),
		},
		"docs/performance.md": {
			"run":          p.machine() + p.peers(),
			"commands":     p.ratesTable("commands", commandLoads(), redisName, valkeyName),
			"spread":       p.spread(),
			"slowest":      p.slowest(),
			"applications": p.ratesTable("applications", applicationLoads(), redisName, valkeyName),
			"idle":         p.idleTable(),
			"group":        p.groupTable(),
			"wait":         p.waitTable(),
			"append-only":  p.ratesTable("append-only", appendOnlyLoads(), redisName),
			"latency":      p.latencyTable(),
			"disk":         p.ratesTable("disk", diskLoads(), kvrocksName),
		},
	}
}

// result returns a server's result for the load at a path such as "commands/set".
func (p publisher) result(path, server string) benchResult {
	result, ok := p.Rates[path+"/"+server]
	if !ok {
		p.t.Fatalf("%s lacks %s/%s: measure again", publishedFile, path, server)
	}
	return result
}

func (p publisher) ratio(path, server, peer string) string {
	return formatRatio(p.result(path, server).Rate / p.result(path, peer).Rate)
}

func (p publisher) machine() string {
	return fmt.Sprintf("Commit %s was measured on %s, on %d cores (%s) that ran all servers and clients.\n",
		p.Versions[atollName], p.Date, p.Cores, p.Processor)
}

// peers names the peers' versions, and the origin of the sections that were measured again. It is one line, because the README's are counted.
func (p publisher) peers() string {
	sentences := []string{
		fmt.Sprintf("The peers are Redis %s, Valkey %s and Kvrocks %s.", p.Versions[redisName], p.Versions[valkeyName], p.Versions[kvrocksName]),
	}
	return strings.Join(append(sentences, p.renewalSentences()...), " ") + "\n"
}

// headline returns the README's table.
func (p publisher) headline() string {
	cell := func(path, server string, peers ...string) string {
		var ratios []string
		for _, peer := range peers {
			ratios = append(ratios, p.ratio(path, server, peer)+" of "+peer)
		}
		return fmt.Sprintf("%s (%s)", formatRate(p.result(path, server).Rate), strings.Join(ratios, ", "))
	}
	cached := func(name string) string { return cell("commands/"+name, atollName, redisName, valkeyName) }
	onDisk := func(name string) string { return cell("disk/"+name, atollName, kvrocksName) }
	weakest := p.Table[0]
	weakestLabel := fmt.Sprintf("the weakest command measured: `%s` of %s elements, in bursts", strings.ToUpper(weakest.Command), withCommas(weakest.Size))

	table := newMarkdownTable("load", "reads", "writes")
	table.addRow("`GET` and `SET`, 1 million **cached** keys", cached("get"), cached("set"))
	table.addRow("the same, pipelines of 16", cached("get-pipelined"), cached("set-pipelined"))
	table.addRow("10 million keys **on disk**, 512 MiB of memory", onDisk("get"), onDisk("set"))
	table.addRow("jobs in a list, **three nodes** at `replicated`", "", cell("group/list-queue", "replicated", redisName))
	table.addRow(weakestLabel, "", formatRatio(weakest.Ratio)+" of Redis")
	return table.String()
}

// ratesTable has Atoll's rate, its ratio to each peer, and the p99 of Atoll and of the first peer.
func (p publisher) ratesTable(section string, loads []load, peers ...string) string {
	head := []string{"load", "per second"}
	for _, peer := range peers {
		head = append(head, "ratio to "+peer)
	}
	table := newMarkdownTable(append(head, "p99 in ms ("+peers[0]+")")...)
	for _, load := range loads {
		path := section + "/" + load.name
		atoll := p.result(path, atollName)
		cells := []string{load.label, formatRate(atoll.Rate)}
		for _, peer := range peers {
			cells = append(cells, p.ratio(path, atollName, peer))
		}
		p99 := fmt.Sprintf("%.1f (%.1f)", atoll.P99/1000, p.result(path, peers[0]).P99/1000)
		table.addRow(append(cells, p99)...)
	}
	return table.String()
}

func (p publisher) groupTable() string {
	table := newMarkdownTable("load", "`async`", "`replicated`", "`durable`", "`replicated`, through a replica")
	for _, load := range groupLoads() {
		path := "group/" + load.name
		cells := []string{load.label}
		for _, server := range []string{"async", "replicated", "durable", "balancer"} {
			cells = append(cells, fmt.Sprintf("%s (%s)", formatRate(p.result(path, server).Rate), p.ratio(path, server, redisName)))
		}
		table.addRow(cells...)
	}
	return table.String()
}

// waitTable compares SETs that wait for two replicas: the latency of one connection, and the rate of 50.
func (p publisher) waitTable() string {
	table := newMarkdownTable("`SET`", "one connection, median in ms", "50 connections, per second")
	for _, row := range []struct{ server, label string }{
		{waitingRedisName, "Redis with `WAIT 2`"},
		{"replicated", "`replicated`"},
		{forwardedName, "`replicated`, through a replica's own port"},
	} {
		latency := fmt.Sprintf("%.2f", p.result("latency/set", row.server).P50/1000)
		rate := formatRate(p.result("group/set", row.server).Rate)
		if row.server != waitingRedisName {
			rate += " (" + p.ratio("group/set", row.server, waitingRedisName) + ")"
		}
		table.addRow(row.label, latency, rate)
	}
	return table.String()
}

func (p publisher) latencyTable() string {
	table := newMarkdownTable("durability", "median in ms", "p99 in ms")
	for _, durability := range durabilities() {
		result := p.result("latency/set", durability)
		table.addRow("`"+durability+"`", fmt.Sprintf("%.2f", result.P50/1000), fmt.Sprintf("%.2f", result.P99/1000))
	}
	return table.String()
}

func (p publisher) idleTable() string {
	table := newMarkdownTable("idle connection", atollName, redisName)
	for _, kind := range idleKinds() {
		line := p.Idle[kind.name]
		table.addRow(kind.label, fmt.Sprintf("%.1f KiB", line.Atoll), fmt.Sprintf("%.1f KiB", line.Peer))
	}
	return table.String()
}

// spread summarizes the ratios of all commands.
func (p publisher) spread() string {
	at := func(percent int) string { return formatRatio(p.Table[(len(p.Table)-1)*percent/100].Ratio) }
	return fmt.Sprintf("The median ratio is %s. Half of the cases lie between %s and %s, and one in twenty is at or below %s.\n", at(50), at(25), at(75), at(5))
}

// slowest lists the cases that reach less than half of Redis' rate.
func (p publisher) slowest() string {
	table := newMarkdownTable("elements", "commands, with their ratio to Redis")
	for _, size := range []int{10, 1000} {
		var commands []string
		for _, line := range p.Table {
			if line.Size == size && line.Ratio < 0.5 {
				commands = append(commands, fmt.Sprintf("`%s` %s", strings.ToUpper(line.Command), formatRatio(line.Ratio)))
			}
		}
		if len(commands) > 0 {
			table.addRow(withCommas(size), strings.Join(commands, ", "))
		}
	}
	return table.String()
}

type markdownTable struct{ strings.Builder }

func newMarkdownTable(head ...string) *markdownTable {
	table := &markdownTable{}
	table.addRow(head...)
	fmt.Fprintf(table, "%s|\n", strings.Repeat("|---", len(head)))
	return table
}

func (m *markdownTable) addRow(cells ...string) {
	fmt.Fprintf(m, "| %s |\n", strings.Join(cells, " | "))
}

func formatRatio(ratio float64) string {
	if ratio < 0.01 {
		return fmt.Sprintf("%.1g", ratio)
	}
	return fmt.Sprintf("%.2f", ratio)
}

// formatRate rounds to two significant digits. Runs differ by more than that.
func formatRate(rate float64) string {
	unit := math.Pow10(max(int(math.Log10(rate))-1, 0))
	return withCommas(int(math.Round(rate/unit) * unit))
}

func withCommas(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", withCommas(n/1000), n%1000)
}
