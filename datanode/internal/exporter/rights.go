package exporter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// need says what depends on a command.
type need int

const (
	always       need = iota // The export can't keep its own state without it.
	forValues                // Values that need it are sent in another way, or are left out.
	toDefine                 // Definitions that need it are left out.
	toVerify                 // A comparison reads the values of one type with it.
	toVerifyKeys             // Every comparison needs it.
)

// right is a command that the export may send to the target.
type right struct {
	// call is harmless if it runs. KEY stands for the temporary key, and NAME for a reserved name.
	call string
	need need
	kind keytype.Type // For toVerify.
}

// rights begins with DEL, which must be known to work before anything is written.
var rights = []right{
	{call: "DEL KEY"}, {call: "GET KEY"}, {call: "EXISTS KEY"}, {call: "SCAN 0 COUNT 1"}, {call: "HSET KEY f v"}, {call: "HDEL KEY f"},
	{call: "HSCAN KEY 0"}, {call: "SET KEY v"},

	{call: "RESTORE KEY 0 x", need: forValues}, {call: "RENAME KEY KEY", need: forValues}, {call: "APPEND KEY v", need: forValues},
	{call: "RPUSH KEY v", need: forValues}, {call: "SADD KEY v", need: forValues}, {call: "ZADD KEY 0 v", need: forValues},
	{call: "PEXPIREAT KEY x", need: forValues}, {call: "HPEXPIREAT KEY x FIELDS 1 f", need: forValues},
	{call: "XADD KEY 1-1 f v", need: forValues}, {call: "XDEL KEY 1-1", need: forValues}, {call: "XSETID KEY 1-1", need: forValues},
	{call: "XGROUP CREATE KEY g 0", need: forValues}, {call: "XGROUP CREATECONSUMER KEY g c", need: forValues},
	{call: "XGROUP SETID KEY g 0", need: forValues}, {call: "XCLAIM KEY g c 0 1-1", need: forValues},
	{call: "XREADGROUP GROUP g c STREAMS KEY 0", need: forValues},
	{call: "JSON.SET KEY $ 1", need: forValues}, {call: "BF.LOADCHUNK KEY 1 x", need: forValues}, {call: "SIADD KEY 1", need: forValues},
	{call: "TS.CREATE KEY", need: forValues}, {call: "TS.MADD KEY 1 1", need: forValues}, {call: "TS.ALTER KEY", need: forValues},
	{call: "TS.DEL KEY 0 0", need: forValues}, {call: "TS.CREATERULE KEY KEY AGGREGATION sum 1", need: forValues},
	{call: "SETBIT KEY 0 0", need: forValues}, {call: "GETBIT KEY 0", need: forValues}, {call: "BITFIELD KEY SET u8 0 0", need: forValues},

	{call: "FUNCTION LOAD x", need: toDefine}, {call: "FUNCTION DELETE NAME", need: toDefine},
	{call: "FT.CREATE NAME ON x SCHEMA x x", need: toDefine}, {call: "FT.DROPINDEX NAME", need: toDefine}, {call: "FT.ALIASUPDATE NAME NAME", need: toDefine},

	{call: "TYPE KEY", need: toVerifyKeys}, {call: "PTTL KEY", need: toVerifyKeys}, {call: "HGET KEY f", need: toVerifyKeys},
	{"GETRANGE KEY 0 0", toVerify, keytype.String}, {"LRANGE KEY 0 0", toVerify, keytype.List}, {"SSCAN KEY 0", toVerify, keytype.Set},
	{"ZRANGE KEY 0 0", toVerify, keytype.ZSet}, {"XRANGE KEY - +", toVerify, keytype.Stream}, {"XINFO STREAM KEY", toVerify, keytype.Stream},
	{"XINFO GROUPS KEY", toVerify, keytype.Stream}, {"XPENDING KEY g", toVerify, keytype.Stream}, {"JSON.GET KEY", toVerify, keytype.JSON},
	{"BF.SCANDUMP KEY 0", toVerify, keytype.Bloom}, {"TS.INFO KEY", toVerify, keytype.TimeSeries}, {"TS.RANGE KEY 0 0", toVerify, keytype.TimeSeries},
	{"TDIGEST.INFO KEY", toVerify, keytype.TDigest}, {"SIRANGEBYVALUE KEY 0 0", toVerify, keytype.SortedInt},
}

// commandName returns the name of a command, with its subcommand if it has one.
func commandName(args []string) string {
	if len(args) > 1 && slices.Contains([]string{"FUNCTION", "XGROUP", "XINFO"}, args[0]) {
		return args[0] + " " + args[1]
	}
	return args[0]
}

func (r right) name() string { return commandName(strings.Fields(r.call)) }

func (r right) args(key string) []string {
	args := strings.Fields(r.call)
	for i, word := range args {
		switch word {
		case "KEY":
			args[i] = key
		case "NAME":
			args[i] = importer.ExportKey
		}
	}
	return args
}

// probeMethod is a way to learn whether a command would be accepted.
type probeMethod int

const (
	// byQueueing sends the commands after MULTI, and never EXEC. A server checks the user's rights when it queues a command.
	byQueueing probeMethod = iota
	byRunning
)

// isDenial reports whether the server lacks a command, or the user may not run it.
func isDenial(err error) bool {
	reply, _ := errors.AsType[importer.ReplyError](err)
	return hasCode(reply, "NOPERM") || importer.UnknownCommand(err)
}

// deniesKey reports whether the user may run a command, but not on its key.
func deniesKey(reply importer.ReplyError) bool {
	return hasCode(reply, "NOPERM") && strings.Contains(string(reply), "to access")
}

// probeRights records the commands that any node denies, and fails if the export can't do without one of them. If the target refuses
// MULTI, byQueueing leaves the rights unknown.
func (t *target) probeRights(ctx context.Context, method probeMethod) error {
	if t.server.rightsKnown {
		return nil
	}
	denied := map[string]error{}
	for _, n := range t.nodes {
		if probed, err := t.probeNode(ctx, n, method, denied); err != nil || !probed {
			return err
		}
	}
	if !t.server.fieldExpiry { // Values are planned without it.
		delete(denied, "HPEXPIREAT")
	}
	t.server.denied = denied
	t.server.rightsKnown = true
	return nil
}

// probeNode uses a connection of its own, since it may be unable to end the transaction.
func (t *target) probeNode(ctx context.Context, primary *node, method probeMethod, denied map[string]error) (probed bool, err error) {
	n := &node{address: primary.address, home: primary.home}
	if n.conn, err = n.address.Dial(ctx); err != nil {
		return false, n.explain("connect", err)
	}
	defer func() { _ = n.conn.Close() }()
	key := t.temporaryKey(primary.slots[0].First)
	last := []string{"DEL", key}
	if method == byQueueing {
		last = []string{"DISCARD"}
		if _, err := n.do(ctx, "MULTI"); isTransient(err) {
			return false, err
		} else if err != nil {
			return false, nil
		}
	}
	for _, r := range rights {
		if t.server.before7 && (r.name() == "RESTORE" || r.name() == "XGROUP CREATECONSUMER") { // The export doesn't send them there.
			continue
		}
		_, err := n.do(ctx, r.args(key)...)
		reply, _ := errors.AsType[importer.ReplyError](err)
		switch {
		case hasCode(reply, "MOVED") && r.need == toDefine: // Some versions of RediSearch declare an index's name as a key.
		case isTransient(err):
			return false, err
		case isDenial(err) && r.need == always:
			_, _ = n.do(ctx, last...) // The denial is the error to report.
			return false, fmt.Errorf("the export needs %s, also for its own keys %s*, so nothing was written: %w", r.name(), importer.ExportKey, err)
		case isDenial(err):
			denied[r.name()] = err
		}
	}
	if _, err = n.do(ctx, last...); method == byQueueing {
		return true, nil // Closing the connection discards the transaction too.
	}
	return true, err
}

// firstDenied returns the first of the commands that the target denies, or "".
func (s *server) firstDenied(names ...string) string {
	if i := slices.IndexFunc(names, func(name string) bool { return s.denied[name] != nil }); i >= 0 {
		return names[i]
	}
	return ""
}

func deniedKind(noun, command string) string {
	return fmt.Sprintf("%s, because the target refuses %s", noun, command)
}

// deniesReads reports whether the target can store a type that a comparison can't read there.
func (s *server) deniesReads() bool {
	return slices.ContainsFunc(rights, func(r right) bool {
		return r.need == toVerify && s.types[r.kind] != support{} && s.denied[r.name()] != nil
	})
}

// checkRightsToVerify fails if the comparison at the end couldn't read the values that the plan has seen.
func (e *Export) checkRightsToVerify() error {
	s := &e.target.server
	for _, r := range rights {
		needed := r.need == toVerifyKeys || r.need == toVerify && e.plan.types[r.kind] && s.types[r.kind] != support{}
		if err := s.denied[r.name()]; err != nil && needed && e.VerifyAtEnd {
			return fmt.Errorf("--verify needs %s, so nothing was written: %w", r.name(), err)
		}
	}
	return nil
}
