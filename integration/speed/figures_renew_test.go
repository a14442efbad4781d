package speed

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

var speedRenew = flag.String("speed.renew", "", "the sections that TestFigures measures again in the file of -speed.results: table, commands, group or latency, separated by commas")

// renewableSections returns what the pages call each section that can be measured by itself. None of them needs Kvrocks.
func renewableSections() map[string]string {
	return map[string]string{
		"commands": "cached data",
		"group":    "a group's rates",
		"latency":  "a group's latencies",
		"table":    "all commands",
	}
}

// renewFigures replaces the sections of -speed.renew in the data file. It writes the file only if they are complete.
func renewFigures(t *testing.T) {
	if *speedResults == "" {
		t.Fatal("-speed.renew needs -speed.results")
	}
	names := strings.Split(*speedRenew, ",")
	for _, name := range names {
		if renewableSections()[name] == "" {
			t.Fatalf("-speed.renew: %q is not one of %v", name, slices.Sorted(maps.Keys(renewableSections())))
		}
	}
	f := readFigures(t, *speedResults)
	if f.Run != *speedRun {
		t.Fatalf("%s was measured with -speed.run %v: use the same", *speedResults, f.Run)
	}
	from := currentOrigin(t)
	if slices.Contains(names, "commands") && valkeyVersion(t) != f.Versions[valkeyName] {
		t.Fatalf("%s was measured with Valkey %s: use the same", *speedResults, f.Versions[valkeyName])
	}
	if slices.Contains(names, "table") {
		if f.Commands != *speedCommands || f.Sizes != *speedSizes || f.Rounds > *speedRounds {
			t.Fatalf("%s was measured with -speed.commands %s -speed.sizes %s -speed.rounds %d: use the same", *speedResults, f.Commands, f.Sizes, f.Rounds)
		}
		lines := len(f.Table)
		t.Run("table", func(t *testing.T) { f.Table = measureTable(t) })
		if len(f.Table) < lines {
			t.Fatalf("%d of %d lines were measured, and only whole sections are renewed", len(f.Table), lines)
		}
		f.recordRenewal("table", from)
	}
	for _, section := range sections() {
		if !slices.Contains(names, section.name) {
			continue
		}
		results := rates{}
		t.Run(section.name, func(t *testing.T) { section.measure(t, results) })
		if err := f.renew(section, results, from); err != nil {
			t.Fatal(err)
		}
	}
	if !t.Failed() {
		f.save(t)
	}
}

// renew replaces a section's results, and records their origin. It refuses a part of a section, whose ratios would mix two runs.
func (f *figures) renew(s section, results rates, from origin) error {
	for _, load := range s.loads {
		for _, server := range load.persistent {
			path := s.name + "/" + load.name + "/" + server.name
			if _, ok := results[path]; !ok {
				return fmt.Errorf("%s was not measured, and only whole sections are renewed", path)
			}
		}
	}
	maps.DeleteFunc(f.Rates, func(path string, _ benchResult) bool { return strings.HasPrefix(path, s.name+"/") })
	maps.Copy(f.Rates, results)
	f.recordRenewal(s.name, from)
	return nil
}

func (f *figures) recordRenewal(section string, from origin) {
	if f.Renewed == nil {
		f.Renewed = map[string]origin{}
	}
	f.Renewed[section] = from
}

// renewalSentences returns a sentence for each later run, which names the figures that are from it.
func (f *figures) renewalSentences() (sentences []string) {
	subjects := map[string][]string{} // By the description of the run.
	for _, name := range slices.Sorted(maps.Keys(f.Renewed)) {
		from := f.Renewed[name]
		run := fmt.Sprintf("commit %s, on %s, on %d cores (%s), beside Redis %s",
			from.Versions[atollName], from.Date, from.Cores, from.Processor, from.Versions[redisName])
		subjects[run] = append(subjects[run], renewableSections()[name])
	}
	for _, run := range slices.Sorted(maps.Keys(subjects)) {
		sentences = append(sentences, fmt.Sprintf("A later run measured %s: %s.", strings.Join(subjects[run], " and "), run))
	}
	return sentences
}

func TestRenewal(t *testing.T) {
	servers := []contender{{name: "a"}, {name: "b"}}
	group := section{"group", []load{{name: "set", persistent: servers}}}
	from := origin{Date: "2027-02-03", Processor: "P", Cores: 4, Versions: map[string]string{atollName: "abc", redisName: "7.0"}}
	before := rates{"group/set/a": {Rate: 1}, "group/gone/a": {Rate: 2}, "disk/set/a": {Rate: 3}}
	f := &figures{Rates: maps.Clone(before)}

	err := f.renew(group, rates{"group/set/a": {Rate: 4}}, from)
	if err == nil || !maps.Equal(f.Rates, before) || len(f.renewalSentences()) > 0 {
		t.Errorf("after a part of a section, the error is %v, and the figures are %+v", err, f)
	}

	err = f.renew(group, rates{"group/set/a": {Rate: 4}, "group/set/b": {Rate: 5}}, from)
	want := rates{"group/set/a": {Rate: 4}, "group/set/b": {Rate: 5}, "disk/set/a": {Rate: 3}}
	if err != nil || !maps.Equal(f.Rates, want) {
		t.Errorf("after a whole section, the error is %v, and the rates are %v", err, f.Rates)
	}

	f.Renewed["latency"] = from
	const sentence = "A later run measured a group's rates and a group's latencies: commit abc, on 2027-02-03, on 4 cores (P), beside Redis 7.0."
	if got := f.renewalSentences(); !slices.Equal(got, []string{sentence}) {
		t.Errorf("one run is described as %q", got)
	}
	from.Date = "2027-02-04"
	f.Renewed["latency"] = from
	if got := f.renewalSentences(); len(got) != 2 {
		t.Errorf("two runs are described as %q", got)
	}
}
