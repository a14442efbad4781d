package importer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// counts returns a report's counts by kind.
func counts(r Report) map[string]int64 {
	all := map[string]int64{}
	for _, n := range r {
		all[n.Kind] = n.Count
	}
	return all
}

// TestReportSurvivesResume: each note and each refusal is counted once, however often connections break and the importer is killed.
func TestReportSurvivesResume(t *testing.T) {
	t.Parallel()
	n := &node{tb: t, bench: commandtest.New(t), rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), breaks: 20}
	const keys = 3000
	body := append([]byte{60}, make([]byte, 60)...)
	run := func(ctx context.Context, target *Target, killAt int) error {
		if err := target.Open(ctx); err != nil {
			return err
		}
		if _, begun := target.ResumePoint(); !begun {
			if err := target.Begin(ctx, Hold, "load"); err != nil {
				return err
			}
		}
		for i := range keys {
			v := &Value{Key: fmt.Append(nil, i), Body: body}
			if i%500 == 0 {
				v.Form = 7 // The node rejects this RDB type.
			}
			if err := target.Load(ctx, v); err != nil {
				return err
			}
			if i%3 == 2 {
				target.ReportConverted("json", string(v.Key))
			}
			if i+1 == killAt {
				return errors.Join(target.Flush(ctx), context.Canceled)
			}
		}
		return target.End(ctx)
	}
	var target *Target
	for _, killAt := range []int{1, 999, 1001, keys, 0} {
		target = n.target("s")
		target.Refused = func(*Refusal) bool { return true }
		err := run(t.Context(), target, killAt)
		target.Close()
		n.serving.Wait()
		if err != nil && err.Error() != context.Canceled.Error() {
			t.Fatal(err)
		}
	}
	want := Report{
		{LeftOut, "key refused with ERR Bad data format", 6, []string{"0", "500", "1000", "1500", "2000"}},
		{Converted, "json", keys / 3, []string{"2", "5", "8", "11", "14"}},
	}
	if got := ReportOf([]*Target{target}); !reflect.DeepEqual(got, want) {
		t.Errorf("the report is %v, want %v", got, want)
	}
}

// Positions written by release 8e4d95e are still readable. A report that is too long to fit in a position retains its totals.
func TestPositions(t *testing.T) {
	for text, want := range map[string]position{"psync abc 7 0 f": {mark: "psync abc 7 0 f"}, "file 1 2 f\n35": {mark: "file 1 2 f", units: 35}} {
		if got := parsePosition(text); !reflect.DeepEqual(got, want) || got.String() != text {
			t.Errorf("%q is read as %+v", text, got)
		}
	}
	p := position{mark: strings.Repeat("m", 950), units: 5, notes: 7}
	for i := range 300 {
		p.report = p.report.withNote(newNote(Outcome(i%3), fmt.Sprint("kind, \n", i), strings.Repeat("\xff", 500)))
	}
	text := p.String()
	got := parsePosition(text)
	if len(text) > positionMax || got.mark != p.mark || got.units != 5 || got.notes != 7 || got.report.Count(LeftOut) != 100 || got.report.Count(Unselected) != 100 {
		t.Errorf("%d bytes are read as %+v", len(text), got)
	}
}

// Skipped commands and the data of unselected databases are counted once, even across restarts of the importer.
func TestLiveReport(t *testing.T) {
	t.Parallel()
	s := startSource(t, "--port")
	s.do("SET a 1", "SELECT 1", "MSET b 2 c 3", "SELECT 0")
	m := newMove(t, s.addr)
	m.to, m.skip = map[int]Route{0: {}}, map[string]bool{"INCR": true}
	m.interrupt(1)
	s.do("INCR n", "MULTI", "INCR n", "SET d 4", "EXEC", "SELECT 2", "SET e 5")
	m.interruptWhen(func() bool { return strings.Contains(m.ask("IMPORT STATE"), "database+2") })
	if _, err := m.finish(); err != nil {
		t.Fatal(err)
	}
	want := map[string]int64{"key in database 1": 2, "command in database 2": 1, "command INCR (--skip)": 2}
	if got := counts(m.report); !reflect.DeepEqual(got, want) {
		t.Errorf("the report is %v, want %v", got, want)
	}
}
