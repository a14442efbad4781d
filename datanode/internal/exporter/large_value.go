package exporter

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/internal/follow"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// refusalByClosing stands for the reply to a command that would make the target close the connection.
const refusalByClosing = "a closed connection: raise proto-max-bulk-len and client-query-buffer-limit"

// sendAlone sends a large value. If that takes several commands, they build it under a temporary name in the same slot, so
// that the target keeps the old value until the new one is complete.
func (t *target) sendAlone(ctx context.Context, w *write) error {
	n := t.nodeOf(w.key)
	db := t.server.routes[w.db]
	temporary, err := t.prepareTemporary(ctx, n, w)
	if err != nil {
		return err
	}
	size, longest := 0, 0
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
	err = t.server.encode(w.value, w.key, temporary, func(args ...string) error {
		if size >= batchBytesMax || args[0] == "RENAME" { // A value that lacks a part must not be renamed.
			if err := send(); err != nil {
				return err
			}
		}
		for _, arg := range args {
			longest = max(longest, len(arg))
		}
		if t.fatalBytes > 0 && longest >= t.fatalBytes {
			w.refused = args[0]
			w.refusal = refusalByClosing
			return errRefused
		}
		size += w.addCommand(db, args)
		return nil
	})
	if err == nil {
		err = send()
	}
	switch {
	case errors.Is(err, errRefused):
		if err := n.doAll(ctx, inDB(db, "DEL", temporary)); err != nil {
			return err
		}
		return t.handleRefusal(ctx, w)
	case err != nil:
		return t.limitBreaks(w.dbKey, longest, err)
	case t.breaking == w.dbKey:
		t.breaks = 0
	}
	t.written++
	return n.updateLedger(ctx, []*write{w})
}

// prepareTemporary returns the name under which a value is built, and records it for removeLeftovers.
func (t *target) prepareTemporary(ctx context.Context, n *node, w *write) (string, error) {
	place := temporary{DB: t.server.routes[w.db], Slot: hashslot.Of([]byte(w.key))}
	name := t.temporaryKey(place.Slot)
	if err := t.findBitmaps(ctx, []*write{w}); err != nil || w.value.restore {
		return name, err
	}
	if !t.clustered {
		if err := n.amendState(ctx, func(s *state) { s.Building = &place }); err != nil {
			return name, err
		}
	}
	if w.value.bitmap {
		return name, t.probeBitOrder(ctx, n, place.DB, name)
	}
	return name, nil
}

// limitBreaks handles an error while a large value was sent, whose longest argument so far has the given size. Redis closes a connection that
// sends too much. If the same value keeps causing that, no argument of that size is sent again.
func (t *target) limitBreaks(key dbKey, longest int, err error) error {
	if t.breaking != key {
		t.breaking = key
		t.breaks = 0
	}
	t.breaks++
	keepsBreaking := t.breaks >= breaksMax && isTransient(err)
	if !keepsBreaking && !strings.Contains(err.Error(), "ERR Protocol error") {
		return err
	}
	if longest <= batchedBytesMax {
		return fmt.Errorf("the target closes the connection when it gets the value of %.200q: raise its client-query-buffer-limit (%s)", key.key, err.Error())
	}
	t.fatalBytes = longest
	return fmt.Errorf("%w: it closes the connection when it gets the value of %.200q (%s)", follow.ErrTargetLost, key.key, err.Error())
}
