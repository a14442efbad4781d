package exporter

import (
	"bytes"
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
	"github.com/atolldb/atoll/internal/hashslot"
)

const (
	// A batch is sent once it has this many keys or bytes.
	batchKeysMax  = 2000
	batchBytesMax = 1 << 20
	// argOverhead is about the memory that an argument takes besides its bytes.
	argOverhead = 24
	// breaksMax is how often in a row the same large value may break the connection.
	breaksMax = 5
)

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
	definitions definitions

	owner         owner
	opened        bool // This run has become the owner.
	evictionsRead time.Time

	batched    map[dbKey]bool // A batch has a key only once, so its writes may be reordered and repeated.
	batchBytes int

	written, deleted int64

	breaking dbKey // The large value during which the connection last broke.
	breaks   int
}

// write replaces or deletes one key.
type write struct {
	dbKey
	entry entry
	value *value // Nil if the key is deleted.

	commands []command
	refused  string // The name of the first command that the target has refused.
	refusal  importer.ReplyError
	deleted  bool // The target had the key, and has deleted it.
}

// Load implements follow.Target.
func (t *target) Load(ctx context.Context, v *importer.Value) error {
	w := t.server.plan(v)
	if w.value != nil && !w.value.isSentAlone() {
		w.value.body = bytes.Clone(w.value.body)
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

func errLeftOut(name, kind string) error {
	return fmt.Errorf("can't export %.200q (%s): repeat the command with --leave-out to skip and count such items", name, kind)
}

// add puts a write into the batch of its node, or sends it at once if it is large.
func (t *target) add(ctx context.Context, w *write) error {
	if losses := w.entry.losses(); len(losses) > 0 && !t.LeaveOut {
		return errLeftOut(w.key, losses[0])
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
	switch {
	case w.db >= t.server.databases:
		return 0, nil
	case w.value == nil:
		return w.addCommand([]string{"DEL", w.key}), nil
	case w.value.isSentAlone():
		return 0, errTooLargeForBatch
	}
	err = t.server.encode(w.value, w.key, w.key, func(args ...string) error {
		size += w.addCommand(args)
		if size > batchedBytesMax {
			return errTooLargeForBatch
		}
		return nil
	})
	return size, err
}

func (w *write) addCommand(args []string) (size int) {
	w.commands = append(w.commands, command{w.db, args})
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
		err := t.eachNode(func(n *node) error {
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

// handleRefusal tries the commands of a type in place of RESTORE, which a server may lack, deny, or have for another version of
// the encoding. Otherwise it leaves the key out.
func (t *target) handleRefusal(ctx context.Context, w *write) error {
	next := &write{dbKey: w.dbKey}
	switch {
	case w.refused == "RESTORE" && t.server.types[w.value.kind].commands:
		t.server.types[w.value.kind].restore = false
		w.value.restore = false
		next.value = w.value
		next.entry = w.entry
	case w.value == nil, hasCode(w.refusal, "NOPERM"):
		return t.nodeOf(w.key).explain(fmt.Sprintf("%s %.200q", w.refused, w.key), w.refusal)
	case w.refused == "RENAME" && w.value.hasFieldExpiries() && strings.Contains(string(w.refusal), "no such key"):
		// All fields have expired, so the key is deleted.
	default:
		reason, _, _ := strings.Cut(string(w.refusal), ", with args beginning")
		next.entry.Omitted = fmt.Sprintf("%s refused with %s", w.value.kind.Info().Noun, reason)
	}
	return t.add(ctx, next)
}

// sendAlone sends a large value. If that takes several commands, they build it under a temporary name in the same slot, so
// that the target keeps the old value until the new one is complete.
func (t *target) sendAlone(ctx context.Context, w *write) error {
	n := t.nodeOf(w.key)
	temporary := t.inSlot(temporaryKey, hashslot.Of([]byte(w.key)))
	size := 0
	send := func() error {
		size = 0
		err := t.checkOwner(ctx)
		if err == nil {
			err = n.send(ctx, w)
		}
		if err == nil && w.refusal != "" {
			return errRefused
		}
		return err
	}
	err := t.server.encode(w.value, w.key, temporary, func(args ...string) error {
		if size >= batchBytesMax || args[0] == "RENAME" { // A value that lacks a part must not be renamed.
			if err := send(); err != nil {
				return err
			}
		}
		size += w.addCommand(args)
		return nil
	})
	if err == nil {
		err = send()
	}
	switch {
	case errors.Is(err, errRefused):
		if err := n.doAll(ctx, inDB(w.db, "DEL", temporary)); err != nil {
			return err
		}
		return t.handleRefusal(ctx, w)
	case err != nil:
		return t.limitBreaks(w.dbKey, err)
	case t.breaking == w.dbKey:
		t.breaks = 0
	}
	t.written++
	return n.updateLedger(ctx, []*write{w})
}

// limitBreaks makes an error permanent if the same value keeps causing it. Redis closes a connection that sends too much.
func (t *target) limitBreaks(key dbKey, err error) error {
	if t.breaking != key {
		t.breaking = key
		t.breaks = 0
	}
	t.breaks++
	keepsBreaking := t.breaks >= breaksMax && isTransient(err)
	if !keepsBreaking && !strings.Contains(err.Error(), "ERR Protocol error") {
		return err
	}
	return fmt.Errorf("the target closes the connection when it gets the value of %.200q: raise its proto-max-bulk-len and client-query-buffer-limit (%s)", key.key, err.Error())
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }
