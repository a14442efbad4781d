package config

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// Change is a CONFIG SET command whose names and values are all valid.
type Change struct {
	// Notify is the new value of notify-keyspace-events, or nil. The caller stores it with the namespace.
	Notify *keyevent.Classes

	rows   []tunable
	values []int64
}

// ParseConfigSet checks the arguments of CONFIG SET, which are alternating names and values. As in Redis, all names are checked
// before any value is parsed. The refusal is empty if the arguments are valid.
func (t *Tunables) ParseConfigSet(args [][]byte, fixed *Fixed) (c Change, refusal family.Error) {
	if len(args)%2 != 0 {
		return Change{}, family.ErrSyntax
	}
	rows, refusal := choose(append(t.list(), notifyRow()), fixed.settings(), args)
	if refusal != "" {
		return Change{}, refusal
	}
	for i, row := range rows {
		v, why := row.parse(args[2*i+1])
		switch {
		case why != "":
			return Change{}, Refusal(args[2*i], why)
		case row.name == Notify:
			c.Notify = new(keyevent.Classes(v))
		default:
			c.rows, c.values = append(c.rows, row), append(c.values, v)
		}
	}
	return c, ""
}

// choose returns the rows of table that args name. It refuses a name that is unknown, immutable or repeated.
func choose(table []tunable, fixed []setting, args [][]byte) (chosen []tunable, refusal family.Error) {
	for i := 0; i < len(args); i += 2 {
		name := args[i]
		named := func(s string) bool { return len(name) == len(s) && strings.EqualFold(string(name), s) }
		at := slices.IndexFunc(table, func(k tunable) bool { return named(k.name) })
		switch {
		case at < 0 && slices.ContainsFunc(fixed, func(s setting) bool { return named(s.name) }):
			return nil, Refusal(name, "can't set immutable config")
		case at < 0:
			return nil, family.Error("ERR Unknown option or number of arguments for CONFIG SET - '" + shown(name) + "'")
		case slices.ContainsFunc(chosen, func(k tunable) bool { return k.value == table[at].value }):
			return nil, Refusal(name, "duplicate parameter")
		}
		chosen = append(chosen, table[at])
	}
	return chosen, ""
}

// Apply stores the tunables that c changes, and logs them with the id of the caller's token.
func (t *Tunables) Apply(c Change, log *slog.Logger, tokenID string) {
	if len(c.rows) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	changes := make([]any, 0, 2*len(c.rows)+2)
	for i, row := range c.rows {
		row.value.Store(c.values[i])
		changes = append(changes, row.name, row.String())
	}
	t.updateSlowThreshold()
	log.Info("settings were changed, until the process ends", append(changes, "token", tokenID)...)
}

// Refusal returns the error of CONFIG SET for the setting with that name.
func Refusal(name []byte, why string) family.Error {
	return family.Error("ERR CONFIG SET failed (possibly related to argument '" + shown(name) + "') - " + why)
}

// shown returns the part of a name that an error repeats.
func shown(name []byte) string { return string(name[:min(len(name), 128)]) }
