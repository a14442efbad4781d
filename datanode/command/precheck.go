package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/command/internal/handler/searchcmd"
	"github.com/atolldb/atoll/datanode/store"
)

// precheck is one condition that a command must meet before it runs. It returns the error reply, or "" if the
// command may proceed. A node without a view or data replies with LOADING before any precheck.
type precheck func(*candidate) string

// candidate is a command that is being checked before execution: its name, its arity, the client's permissions and so
// on.
type candidate struct {
	ex            *Executor
	session       *Session
	args          [][]byte
	store         *store.Store // The store that the batch will use.
	handle        StoreHandle  // Nil while the node is loading, and for a script's command.
	primary       bool
	writeRefusal  Error       // The result of storeWriteRefusal; empty if the store accepts writes.
	cmd           *command    // Set by checkKnown.
	dest          destination // Set by runPrechecks.
	followsRouted bool        // The previous command of the plan is routed.
	ownError      bool        // The refusal is the command's own error, so it doesn't abort EXEC.
}

// storeWriteRefusal returns the error for writes to a store that is damaged or has lost its directory, and otherwise
// "". A full disk is handled elsewhere.
func storeWriteRefusal(st *store.Store) Error {
	switch {
	case st.CheckFilesPresent() != nil:
		return errLost
	case st.FirstCorruption() != nil:
		return errDamaged
	}
	return ""
}

// prechecks returns the checks in the order in which they run. Unknown commands, arity and authentication are checked
// in the same order as in Redis.
func prechecks() (beforeRouting, afterRouting []precheck) {
	beforeRouting = []precheck{checkPort, checkKnown, checkArity, checkAuthenticated, checkScope, checkPermissions, checkSubscribed, checkMonitor}
	afterRouting = []precheck{checkMembers, checkImport, checkNames, checkDatabases, checkTransaction}
	return beforeRouting, afterRouting
}

// runPrechecks checks and routes c. It returns the first refusal, or "" if there is none.
func (e *Executor) runPrechecks(c *candidate) string {
	for _, check := range e.beforeRouting {
		if refusal := check(c); refusal != "" {
			return refusal
		}
	}
	c.dest = c.route()
	if c.dest.refusal != noRefusal {
		return string(c.dest.refusal)
	}
	for _, check := range e.afterRouting {
		if refusal := check(c); refusal != "" {
			return refusal
		}
	}
	if c.session.scripts.maybeLost {
		return c.checkLostScripts()
	}
	return ""
}

// flags returns the command's flags, plus the flags that depend on this call. A read that also updates a stored cache,
// as PFCOUNT does (FlagNotes), gets FlagWrite if both the session and the store currently allow writes.
func (c *candidate) flags(st *store.Store) family.Flags {
	f := c.cmd.Flags
	if c.cmd.More != nil {
		f |= c.cmd.More(c.args)
	}
	if f&family.FlagNotes != 0 && c.mayWriteTo(st) {
		f |= family.FlagWrite
	}
	return f
}

// mayWriteTo reports whether both the session and the store currently allow writes.
func (c *candidate) mayWriteTo(st *store.Store) bool {
	s := c.session
	if !c.primary || c.writeRefusal != noRefusal || st.DiskFull() {
		return false
	}
	if s.shardIn(st, c.dest.shard).IsImporting() || !s.auth.grant.MayWrite() {
		return false
	}
	return s.ns.restrictions == nil || !s.ns.restrictions.readOnly
}

func checkKnown(c *candidate) string {
	c.cmd = c.session.fixedCommand
	if c.cmd != nil {
		return ""
	}
	c.cmd = c.session.lastFound
	if c.cmd == nil || !is(c.args[0], c.cmd.Name) {
		c.cmd = find(c.ex.table.byName, c.args[0])
		c.session.lastFound = c.cmd
	}
	if c.cmd == nil {
		return unknownCommand(c.args)
	}
	if c.cmd.subs == nil || len(c.args) < 2 {
		return ""
	}
	if sub := find(c.cmd.subs, c.args[1]); sub != nil {
		c.cmd = sub
		return ""
	}
	if c.cmd.Run != nil {
		return ""
	}
	container := c.cmd.Name
	c.cmd = nil // Redis doesn't count an unknown subcommand as a rejected call of its parent command.
	return unknownSubcommand(c.args[1], strings.ToUpper(container))
}

func unknownSubcommand(name []byte, container string) string {
	shown := printable(name, 128)
	if advice := substituteFor(container + " " + shown); advice != "" {
		return "ERR unknown subcommand '" + shown + "': " + advice
	}
	return "ERR unknown subcommand '" + shown + "'. Try " + container + " HELP."
}

func checkArity(c *candidate) string {
	if c.cmd.ArityOK(len(c.args)) && (c.cmd.Run != nil || c.cmd.Scope == family.ScopeDeny) {
		return ""
	}
	return "ERR wrong number of arguments for '" + c.cmd.full + "' command"
}

func checkAuthenticated(c *candidate) string {
	if c.writeRefusal != "" && c.isHealthCheck() {
		return string(c.writeRefusal) // This lets `atoll health`, which has no token, see the problem.
	}
	if c.session.auth.grant.Valid() || c.cmd.Scope == family.ScopeConnection && !c.sentinelNeedsToken() || c.allowedWithoutToken() {
		return ""
	}
	if c.session.Peer.SameHost && c.cmd.Kind == family.KindWritable { // `atoll health` sends WRITABLE without a token.
		return ""
	}
	return string(errNoAuth)
}

// isHealthCheck reports whether the command is a PING without a token from the node's own machine.
func (c *candidate) isHealthCheck() bool {
	return c.cmd.Kind == family.KindPing && c.session.auth.grant.TokenID == "" && c.session.Peer.SameHost
}

func checkScope(c *candidate) string {
	switch c.cmd.Scope {
	case family.ScopeConnection, family.ScopeTenant:
		return ""
	case family.ScopeAdmin:
		if c.session.auth.grant.IsAdmin() {
			return ""
		}
		return string(errAdmin)
	}
	return noPermission(c.cmd)
}

func checkRole(c *candidate) string {
	if c.cmd.Flags&(family.FlagWrite|family.FlagShared) == 0 || c.session.auth.grant.MayWrite() {
		return ""
	}
	return noPermission(c.cmd)
}

// checkMembers refuses a write that needs replicas' acknowledgements while too few of the group's nodes are reachable.
func checkMembers(c *candidate) string {
	if !c.primary || c.session.ns.durability < store.Replicated || c.store == nil || c.dest.otherGroup {
		return ""
	}
	writes := c.writes(c.dest.shard)
	takes := func() bool { return c.store.HasWriteQuorum(c.session.ns.durability) }
	// If the store is not yet the primary, the write waits for it to take that role instead.
	if writes && !takes() && c.store.Role() == store.Primary && !takes() {
		return string(errNoReplicas)
	}
	return ""
}

// checkImport refuses clients' writes while an import from a live Redis server keeps the namespace read-only.
func checkImport(c *candidate) string {
	if !c.primary || c.store == nil || c.cmd.Flags&(family.FlagWrite|family.FlagScript) == 0 {
		return ""
	}
	importing := c.session.shardIn(c.store, c.dest.shard).IsImporting()
	if importing && !c.cmd.has(family.TraitImport) && c.writes(c.dest.shard) {
		return string(errHeld)
	}
	return ""
}

func noPermission(cmd *command) string {
	return permission.Denial{Reason: permission.Command, Object: cmd.full}.Reply()
}

// unknownCommand returns Redis' error for an unknown command. It quotes up to 128 bytes of the name, and about as much
// of the arguments.
func unknownCommand(args [][]byte) string {
	name := printable(args[0], 128)
	if advice := substituteFor(name); advice != "" {
		return "ERR unknown command '" + name + "': " + advice
	}
	if feature := searchcmd.MissingFeature(name); feature != "" {
		return "ERR unknown command '" + name + "': Atoll doesn't support " + feature
	}
	var b strings.Builder
	b.WriteString("ERR unknown command '" + name + "', with args beginning with: ")
	shown := 0
	for _, a := range args[1:] {
		if shown >= 128 {
			break
		}
		part := "'" + printable(a, 128-shown) + "' "
		shown += len(part)
		b.WriteString(part)
	}
	return b.String()
}

// checkTransaction refuses commands that aren't allowed in a transaction.
func checkTransaction(c *candidate) string {
	t := &c.session.multi
	if t.open && !t.running && c.cmd.Flags&family.FlagNoMulti != 0 {
		return string(errNoMulti)
	}
	return ""
}
