package command

import (
	"testing"

	"github.com/atolldb/atoll/datanode/command/family"
)

func TestDiskBoundExemptsOnlySimilarBatches(t *testing.T) {
	cold := planned{cmd: new(command)}
	fast := planned{cmd: new(command), flags: family.FlagFast}
	slow := planned{cmd: new(command)}
	for name, c := range map[string]struct {
		plan   []planned
		exempt bool
	}{
		"the same command":     {[]planned{cold}, true},
		"a fast command":       {[]planned{fast, cold}, true},
		"another slow command": {[]planned{slow}, false},
		"later in a pipeline":  {[]planned{cold, slow}, false},
	} {
		turn := sessionTurn{diskBound: cold.cmd}
		turn.reviewDiskBound(c.plan)
		if exempt := turn.diskBound != nil; exempt != c.exempt {
			t.Errorf("%s: exempt is %v", name, exempt)
		}
	}
}
