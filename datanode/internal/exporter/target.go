package exporter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

const (
	// A batch is sent once it has this many keys or bytes.
	batchKeysMax  = 2000
	batchBytesMax = 1 << 20
	// argOverhead is about the memory that an argument takes besides its bytes.
	argOverhead = 24
	// breaksMax is how often in a row the same large value may break the connection.
	breaksMax = 5
	// warningsMax bounds the kinds of losses that a run logs. A refusal's text may differ for each key.
	warningsMax = 64
)

// refusedWith comes before the target's reply in an omission's text.
const refusedWith = " refused with "

// These errors stop the encoding of a value.
var (
	errRefused          = errors.New("the target has refused a part of the value")
	errTooLargeForBatch = errors.New("the value must be sent alone")
)

// target implements follow.Target.
type target struct {
	*Config
	topology
	server      server
	definitions exportedDefinitions
	shared      *sharedLibraries
	trials      map[string]importer.ReplyError // The refusal of each definition that was tried, or "". See trialKey.

	owner          owner
	fence          fence
	opened         bool  // This run has become the owner.
	replacedBefore bool  // An earlier run of this export has had Config.Replace.
	deadRun        int64 // A finishing run that is known to have died.
	stopHeartbeat  func()
	countersRead   time.Time
	warned         map[string]bool // The kinds of losses that this run has logged.

	batched    map[dbKey]bool // A batch has a key only once, so its writes may be reordered and repeated.
	batchBytes int

	written, deleted int64

	breaking dbKey // The large value during which the connection last broke.
	breaks   int
	// fatalBytes is the size of an argument at which the target closes the connection, or 0 if it hasn't yet.
	fatalBytes int
}

func newTarget(c *Config, shared *sharedLibraries) *target {
	return &target{
		Config: c, shared: shared, owner: owner{Client: newClientName()}, stopHeartbeat: func() {},
		trials: map[string]importer.ReplyError{}, warned: map[string]bool{}, batched: map[dbKey]bool{},
	}
}

// write replaces or deletes one key.
type write struct {
	dbKey
	entry entry
	value *value // Nil if the key is deleted.
	// untouchable means that the target refuses even to delete the key, so that only the ledger is written.
	untouchable bool

	commands []command
	refused  string // The name of the first command that the target has refused.
	refusal  importer.ReplyError
	deleted  bool // The target had the key, and has deleted it.
}

// Load implements follow.Target.
func (t *target) Load(ctx context.Context, v *importer.Value) error {
	w := t.server.plan(v)
	if w.value != nil && !w.value.isSentAlone() {
		w.value = w.value.clone()
	}
	return t.add(ctx, w)
}

// Delete implements follow.Target.
func (t *target) Delete(ctx context.Context, db int, key string) error {
	return t.add(ctx, &write{dbKey: dbKey{db, key}})
}

// unreadable returns the write for a key that the source can't read, or nil if the key does arrive.
func unreadable(left scan.Left) *write {
	if left.As != "" || left.Estimated {
		return nil
	}
	return &write{dbKey: dbKey{left.DB, left.Key}, entry: entry{Omitted: left.Kind()}}
}

// warnLeftOut logs the first loss of each kind.
func (t *target) warnLeftOut(kind, name string) {
	if t.warned[kind] || len(t.warned) == warningsMax {
		return
	}
	t.warned[kind] = true
	message := "left out"
	if !t.LeaveOut {
		message += ", so --finish will need --leave-out"
	}
	t.Log.Warn(message, "kind", kind, "first", fmt.Sprintf("%.200s", name))
}

// add puts a write into the batch of its node, or sends it at once if it is large.
func (t *target) add(ctx context.Context, w *write) error {
	for _, kind := range w.entry.losses() {
		w.entry.NeedsLeaveOut = !t.LeaveOut
		t.warnLeftOut(kind, w.key)
	}
	size, err := t.collectCommands(w)
	alone := errors.Is(err, errTooLargeForBatch)
	if err != nil && !alone {
		return err
	}
	full := len(t.batched) >= batchKeysMax || t.batchBytes >= batchBytesMax
	if alone || full || t.batched[w.dbKey] {
		if err := t.flush(ctx); err != nil {
			return err
		}
	}
	if alone {
		w.commands = nil
		return t.sendAlone(ctx, w)
	}
	n := t.nodeOf(w.key)
	n.batch = append(n.batch, w)
	t.batched[w.dbKey] = true
	t.batchBytes += len(w.key) + size
	return nil
}

// collectCommands gives a write the commands that change its key in place. The size of a compressed value only shows here.
func (t *target) collectCommands(w *write) (size int, err error) {
	db := t.server.routes[w.db]
	switch {
	case db == nowhere, w.untouchable:
		return 0, nil
	case w.value == nil:
		return w.addCommand(db, []string{"DEL", w.key}), nil
	case w.value.isSentAlone():
		return 0, errTooLargeForBatch
	}
	err = t.server.encode(w.value, w.key, w.key, func(args ...string) error {
		size += w.addCommand(db, args)
		if size > batchedBytesMax {
			return errTooLargeForBatch
		}
		return nil
	})
	return size, err
}

func (w *write) addCommand(db int, args []string) (size int) {
	w.commands = append(w.commands, command{db, args})
	return sizeOf(args)
}

func sizeOf(args []string) (size int) {
	for _, arg := range args {
		size += len(arg) + argOverhead
	}
	return size
}

// flush checks that this run owns the target, and sends all batches.
func (t *target) flush(ctx context.Context) error {
	if err := t.checkOwner(ctx); err != nil {
		return err
	}
	for len(t.batched) > 0 {
		bitmaps, err := t.takeBitmaps(ctx)
		if err != nil {
			return err
		}
		err = t.eachNode(func(n *node) error {
			if err := n.send(ctx, n.batch...); err != nil {
				return err
			}
			return n.updateLedger(ctx, n.batch)
		})
		if err != nil {
			return err
		}
		var refused []*write
		for _, n := range t.nodes {
			for _, w := range n.batch {
				switch {
				case w.refusal != "":
					refused = append(refused, w)
				case w.value != nil:
					t.written++
				case w.deleted:
					t.deleted++
				}
			}
			n.batch = nil
		}
		clear(t.batched)
		t.batchBytes = 0
		for _, w := range bitmaps {
			if err := t.sendAlone(ctx, w); err != nil {
				return err
			}
		}
		for _, w := range refused {
			if err := t.handleRefusal(ctx, w); err != nil {
				return err
			}
		}
	}
	return nil
}

// send sends the commands that writes have collected, and records their refusals.
func (n *node) send(ctx context.Context, writes ...*write) error {
	slices.SortStableFunc(writes, func(a, b *write) int { return cmp.Compare(a.db, b.db) })
	var commands []command
	for _, w := range writes {
		commands = append(commands, w.commands...)
	}
	replies, err := n.exchange(ctx, commands)
	if err != nil {
		return err
	}
	for _, w := range writes {
		if i, refusal := firstRefusal(replies[:len(w.commands)]); refusal != "" {
			w.refused = w.commands[i].args[0]
			w.refusal = refusal
		}
		w.deleted = w.value == nil && len(w.commands) == 1 && replies[0] == int64(1)
		replies = replies[len(w.commands):]
		w.commands = nil
	}
	return nil
}

// handleRefusal tries the commands of a type in place of RESTORE, which a server may have for another version of the
// encoding. Otherwise it leaves the key out.
func (t *target) handleRefusal(ctx context.Context, w *write) error {
	next := &write{dbKey: w.dbKey}
	switch {
	case w.refused == "RESTORE" && t.server.types[w.value.kind].commands && !deniesKey(w.refusal):
		t.server.types[w.value.kind].restore = false
		w.value.restore = false
		next.value = w.value
		next.entry = w.entry
	case w.value == nil:
		next.untouchable = true
		next.entry.Omitted = cmp.Or(w.entry.Omitted, "deletion"+refusedWith+string(w.refusal))
	case w.refused == "RENAME" && w.value.hasFieldExpiries() && strings.Contains(string(w.refusal), "no such key"):
		// All fields have expired, so the key is deleted.
	default:
		reason, _, _ := strings.Cut(string(w.refusal), ", with args beginning")
		next.entry.Omitted = w.value.kind.Info().Noun + refusedWith + reason
	}
	return t.add(ctx, next)
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }
