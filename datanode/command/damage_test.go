package command_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// TestDamageRefusesWrites: a command that reads damaged data fails with DAMAGED. From then on, so do writes and PING. Reads of intact data
// still work.
func TestDamageRefusesWrites(t *testing.T) {
	broken := family.Spec{Name: "broken", Arity: 1, Flags: family.FlagReadOnly, Scope: family.ScopeTenant}
	broken.Run = func(*family.Ctx) { panic(store.Damage{Err: fmt.Errorf("%w: block checksum", store.ErrDamage)}) }
	b := commandtest.NewWith(t, append(slices.Clone(command.All()), broken), command.Limits{})
	s := b.Session(t, commandtest.AWriteSecret)
	const (
		read  = "-DAMAGED the data that the command reads is damaged on this node, nothing was written: see atoll status\r\n"
		write = "-DAMAGED this node has damaged data and refuses writes, nothing was written: see atoll status\r\n"
	)
	for _, step := range []struct {
		args []string
		want string
	}{
		{[]string{"SET", "k", "v"}, "+OK\r\n"},
		{[]string{"PING"}, "+PONG\r\n"},
		{[]string{"BROKEN"}, read},
		{[]string{"SET", "k", "w"}, write},
		{[]string{"FLUSHDB"}, write},
		{[]string{"PING"}, write},
		{[]string{"GET", "k"}, "$1\r\nv\r\n"},
		{[]string{"DBSIZE"}, ":1\r\n"},
	} {
		if got := b.Do(t, s, step.args...); got != step.want {
			t.Errorf("%q answers %q, want %q", step.args, got, step.want)
		}
	}
}
