package command_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

// A script that hasn't declared a rule's destination runs twice, but only the second run counts.
func TestScriptThatRestartsForARuleIsShownOnce(t *testing.T) {
	m := seriesServer(t, commandtest.New(t), sumRule)
	_, shown := monitorOf(t, m.bench)
	expect(t, m.bench, m.session, "eval redis.call('type','s');redis.call('ts.add','s',11,1) 1 s", "$-1")
	if got := strings.Join(shown(), ","); strings.Count(got, "eval") != 1 || strings.Count(got, "type") != 1 {
		t.Errorf("MONITOR shows %s", got)
	}
	expectSeries(t, m, "d", "0=5 10=1")
}
