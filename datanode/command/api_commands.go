package command

import (
	"cmp"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/browse"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// apiSlowEntriesMax is the number of slow log entries that the admin API returns.
const apiSlowEntriesMax = 128

// allowedInAPI reports whether a command makes sense in a session that ends after the command. That is true of data
// commands and scripts. Any other command is denied unless it has TraitAPI. Blocking commands don't block in an
// internal session.
func (c *command) allowedInAPI() bool {
	if c.Scope != family.ScopeTenant || c.has(family.TraitNoAPI) {
		return false
	}
	if c.Flags&(family.FlagWatch|family.FlagStreams|family.FlagNetwork) != 0 {
		return false
	}
	return c.usesStore() || c.has(family.TraitAPI)
}

// displayName returns a command's name as it is typed, such as CLIENT LIST.
func (c *command) displayName() string { return strings.ToUpper(strings.ReplaceAll(c.full, "|", " ")) }

// runLine executes the request's command line, or only names its command.
func (a *apiSession) runLine(split func([]byte) ([]string, bool)) ([]byte, *apiProblem) {
	if slices.Contains(a.r.GetSubject(), 0) { // The line would silently end there.
		return nil, &apiProblem{adminapi.CodeInvalid, `the command contains a zero byte: write "\x00" in double quotes`}
	}
	parts, ok := split(a.r.GetSubject())
	if !ok {
		return nil, &apiProblem{adminapi.CodeInvalid, "the command has a quote that isn't closed, or that isn't followed by a space"}
	}
	if len(parts) == 0 {
		return nil, &apiProblem{adminapi.CodeInvalid, "the command is empty"}
	}
	args := make([][]byte, len(parts))
	for i := range parts {
		args[i] = []byte(parts[i])
	}
	cmd := a.ex.table.resolve(args)
	switch {
	case a.r.GetOp() == atollpb.AccessOp_ACCESS_OP_NAME_COMMAND && cmd == nil:
		return encodeResult(adminapi.CommandHelp{}), nil
	case a.r.GetOp() == atollpb.AccessOp_ACCESS_OP_NAME_COMMAND:
		return encodeResult(adminapi.CommandHelp{Name: cmd.displayName()}), nil
	case cmd != nil && cmd.Run != nil && !cmd.allowedInAPI(): // The prechecks refuse a command without Run.
		return encodeResult(browse.Reply([]byte("-" + apiDenial(cmd) + "\r\n"))), nil
	}
	out, p := a.call(args)
	if p != nil {
		return nil, p
	}
	return encodeResult(browse.Reply(out)), nil
}

func apiDenial(cmd *command) string {
	switch {
	case cmd.Scope == family.ScopeAdmin:
		return "ERR " + cmd.displayName() + " is not available in the admin API or the console, because it affects more than this namespace: use atoll cli"
	case cmd.Kind == family.KindSelect:
		return "ERR SELECT is not available in the admin API or the console: choose the database with each command instead"
	}
	return "ERR " + cmd.displayName() + " is not available in the admin API or the console, because it needs a connection of its own: use a Redis client, such as atoll cli"
}

// listCommands returns the commands that the session may run.
func (a *apiSession) listCommands() (list adminapi.CommandList) {
	for _, cmd := range a.ex.table.list {
		if cmd.Run != nil && cmd.allowedInAPI() && (&candidate{session: a.s, cmd: cmd}).mayRunCommand() {
			list.Commands = append(list.Commands, adminapi.CommandHelp{Name: cmd.displayName(), Arguments: cmd.Args})
		}
	}
	slices.SortFunc(list.Commands, func(a, b adminapi.CommandHelp) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// slowLog returns the namespace's slow log. Without arguments, an entry has no text that a client has chosen.
func (a *apiSession) slowLog(arguments bool) adminapi.SlowLog {
	log := adminapi.SlowLog{ThresholdUs: a.ex.tunables.SlowMicros.Load(), Entries: []adminapi.SlowCommand{}}
	if a.ex.tunables.SlowLen.Load() == 0 {
		log.ThresholdUs = -1
	}
	for _, e := range a.ex.stats.slow.List(a.r.GetNamespaceId(), apiSlowEntriesMax) {
		entry := adminapi.SlowCommand{At: e.At.UTC(), DurationUs: e.Took.Microseconds(), Command: e.Command, Client: e.Addr}
		if arguments {
			for _, arg := range e.Args[min(len(e.Args), 1+strings.Count(e.Command, " ")):] {
				entry.Arguments = append(entry.Arguments, adminapi.Escape(arg))
			}
		}
		log.Entries = append(log.Entries, entry)
	}
	return log
}
