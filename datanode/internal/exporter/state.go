package exporter

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/follow"
)

// The export's keys other than the checkpoints. In a cluster, the last two have a hash tag appended.
const (
	ownerKey     = importer.ExportKey + ":owner"
	ledgerKey    = importer.ExportKey + ":ledger"
	temporaryKey = importer.ExportTemporaryPrefix
)

const (
	stateVersion = 1
	// evictionsEvery is how often the target's count of evicted keys is read.
	evictionsEvery = time.Second
	// replicaWaitMS bounds the wait for the target's replicas at the end.
	replicaWaitMS = "1000"
)

// state is the content of a node's checkpoint key: the follower's checkpoint, and the other fields as a second line.
type state struct {
	checkpoint string

	Version int    `json:"version"`
	Source  string `json:"source"` // See follow.Identify.
	Layout  uint64 `json:"layout"`
	// Evicted counts the keys that the node has evicted since the copy began. Counter is the last evicted_keys that the
	// process with the run_id Process has reported.
	Evicted int64  `json:"evicted"`
	Counter int64  `json:"counter"`
	Process string `json:"process"`
}

func (s state) encode() string {
	fields, _ := json.Marshal(s) // Strings and integers can't fail.
	return s.checkpoint + "\n" + string(fields)
}

// decodeState returns the zero value for a text that this version didn't write.
func decodeState(text string) (s state) {
	checkpoint, fields, _ := strings.Cut(text, "\n")
	if json.Unmarshal([]byte(fields), &s) != nil || s.Version != stateVersion {
		return state{}
	}
	s.checkpoint = checkpoint
	return s
}

func (n *node) readState(ctx context.Context) (err error) {
	if n.stored, err = n.text(ctx, "GET", n.stateKey); err != nil {
		return err
	}
	n.state = decodeState(n.stored)
	exists, err := n.do(ctx, "EXISTS", n.ledgerKey)
	n.hasLedger = exists == int64(1)
	if err != nil {
		return err
	}
	return n.countEvictions(ctx)
}

// countEvictions updates the state's count. All evictions of an unknown process count, since their time is unknown.
func (n *node) countEvictions(ctx context.Context) error {
	stats, err := n.text(ctx, "INFO", "stats")
	if err != nil {
		return err
	}
	_, rest, _ := strings.Cut(stats, "\nevicted_keys:")
	number, _, _ := strings.Cut(rest, "\r")
	counter, _ := strconv.ParseInt(number, 10, 64) // A server without the field doesn't evict.
	if n.state.Process != n.info["run_id"] || counter < n.state.Counter {
		n.state.Counter = 0
	}
	n.state.Evicted += counter - n.state.Counter
	n.state.Counter = counter
	n.state.Process = n.info["run_id"]
	return nil
}

// checkState fails if the node lacks the last checkpoint, as after a flush or after some time as a replica.
func (n *node) checkState(ctx context.Context) error {
	stored, err := n.text(ctx, "GET", n.stateKey)
	if err != nil || stored == n.stored {
		return err
	}
	return n.lostKey(ctx, n.stateKey)
}

// lostKey returns the error for one of the export's keys that has changed. After an eviction, another copy would end alike.
func (n *node) lostKey(ctx context.Context, key string) error {
	if err := n.countEvictions(ctx); err != nil {
		return err
	}
	if n.state.Evicted > 0 {
		return fmt.Errorf("the target %s has evicted %d keys, and has lost the export's own key %s: raise its maxmemory, and repeat the command with --replace",
			n.address.Host, n.state.Evicted, key)
	}
	return fmt.Errorf("%w: the key %s at %s has changed", follow.ErrTargetLost, key, n.address.Host)
}

// Commit implements follow.Target.
func (t *target) Commit(ctx context.Context, checkpoint string) error {
	if err := t.flush(ctx); err != nil {
		return err
	}
	countEvictions := time.Since(t.evictionsRead) >= evictionsEvery
	if countEvictions {
		t.evictionsRead = time.Now()
	}
	return t.eachNode(func(n *node) error {
		err := n.checkState(ctx)
		if err == nil && countEvictions {
			err = n.countEvictions(ctx)
		}
		if err != nil {
			return err
		}
		n.state.checkpoint = checkpoint
		n.stored = n.state.encode()
		reply, err := n.do(ctx, "SET", n.stateKey, n.stored, "XX")
		if err == nil && reply == nil {
			return n.lostKey(ctx, n.stateKey)
		}
		return err
	})
}

// isResumable reports whether every node has a checkpoint of this namespace for its present slots.
func (t *target) isResumable() bool {
	return !slices.ContainsFunc(t.nodes, func(n *node) bool {
		return n.state.checkpoint == "" || n.state.Source != t.owner.Source || n.state.Layout != t.layout
	})
}

// startOver discards the checkpoints and the ledgers, so that all keys are copied.
func (t *target) startOver(ctx context.Context) error {
	return t.eachNode(func(n *node) error {
		n.state = state{Version: stateVersion, Source: t.owner.Source, Layout: t.layout, Counter: n.state.Counter, Process: n.state.Process}
		n.stored = n.state.encode()
		n.hasLedger = false
		if _, err := n.do(ctx, "SET", n.stateKey, n.stored); err != nil {
			return err
		}
		_, err := n.do(ctx, "DEL", n.ledgerKey)
		return err
	})
}

// removeLeftovers deletes half-built values, and the keys of an earlier division of the slots. It tries every possible name,
// which unlike a scan takes the same time for any number of keys.
func (t *target) removeLeftovers(ctx context.Context, n *node) error {
	slots := []int{0}
	if t.clustered {
		slots = nil
		for slot, owner := range t.owners {
			if owner == n {
				slots = append(slots, slot)
			}
		}
	}
	var commands []command
	for db := range t.server.databases {
		for _, slot := range slots {
			args := []string{"DEL", t.inSlot(temporaryKey, slot), t.inSlot(importer.ExportKey, slot), t.inSlot(ledgerKey, slot)}
			args = slices.DeleteFunc(args, func(key string) bool { return key == n.stateKey || key == n.ledgerKey })
			commands = append(commands, command{db, args})
		}
	}
	return n.doAll(ctx, commands...)
}

// confirm checks that the target still has everything that this run has written, and gives its replicas time to receive it.
func (t *target) confirm(ctx context.Context) error {
	if err := t.checkOwner(ctx); err != nil {
		return err
	}
	if err := t.checkLayout(ctx); err != nil {
		return err
	}
	return t.eachNode(func(n *node) error {
		if replicas, _ := strconv.ParseInt(n.info["connected_slaves"], 10, 64); replicas > 0 && !t.server.kvrocks {
			reply, err := n.do(ctx, "WAIT", n.info["connected_slaves"], replicaWaitMS)
			if errors.Is(err, follow.ErrTargetLost) {
				return err
			}
			if confirmed, _ := reply.(int64); confirmed < replicas {
				t.Log.Warn("not all replicas of the target have confirmed the last writes", "target", n.address.Host)
			}
		}
		if err := n.checkState(ctx); err != nil {
			return err
		}
		return n.countEvictions(ctx)
	})
}

// removeState deletes the export's keys, in the order that the package comment explains.
func (t *target) removeState(ctx context.Context) error {
	t.opened = false // After an error the keys may be gone, so the next attempt begins as a new run does.
	if !t.clustered {
		return t.nodes[0].doAll(ctx, inDB(0, "DEL", importer.ExportKey, ledgerKey, ownerKey))
	}
	err := t.eachNode(func(n *node) error {
		return n.doAll(ctx, inDB(0, "DEL", n.stateKey), inDB(0, "DEL", n.ledgerKey))
	})
	if err != nil {
		return err
	}
	return t.nodeOf(ownerKey).doAll(ctx, inDB(0, "DEL", ownerKey))
}
