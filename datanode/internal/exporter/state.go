package exporter

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/internal/follow"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// The export's keys other than the checkpoints. In a cluster, the ledger has a hash tag appended.
const (
	ownerKey        = importer.ExportKey + ":owner"
	heartbeatKey    = importer.ExportKey + ":heartbeat"
	ledgerKey       = importer.ExportKey + ":ledger"
	temporaryPrefix = importer.ExportTemporaryPrefix
)

const (
	stateVersion = 1
	// mappedVersion is that of an export with Config.Databases, which earlier releases must not take for their own.
	mappedVersion = 2
	// countersEvery is how often the target's evicted keys and replicas are counted.
	countersEvery = time.Second
)

// state is the content of a node's checkpoint key: the follower's checkpoint, and the other fields as a second line.
type state struct {
	checkpoint string

	Version int `json:"version"`
	identity
	Layout uint64 `json:"layout"`
	// Evicted counts the keys that the node has evicted since the copy began. Counter is the last evicted_keys that the
	// process with the run_id Process has reported.
	Evicted int64  `json:"evicted"`
	Counter int64  `json:"counter"`
	Process string `json:"process"`
	// Replicas is the highest number of replicas that this process has had lately, and ReplicasSeen when it last had them, in Unix seconds.
	Replicas     int   `json:"replicas,omitempty"`
	ReplicasSeen int64 `json:"replicas_seen,omitempty"`
	// Building is the temporary key of the last large value, which may be left over.
	Building *temporary `json:"building,omitempty"`
}

// temporary locates a temporary key in the target.
type temporary struct {
	DB   int `json:"db"`
	Slot int `json:"slot"`
}

func (s state) encode() string {
	fields, _ := json.Marshal(s) // Strings and integers can't fail.
	return s.checkpoint + "\n" + string(fields)
}

// decodeState returns the zero value for a text that this version didn't write.
func decodeState(text string) (s state) {
	checkpoint, fields, _ := strings.Cut(text, "\n")
	if json.Unmarshal([]byte(fields), &s) != nil || s.Version != stateVersion && s.Version != mappedVersion {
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
	return n.readCounters(ctx)
}

func (n *node) readCounters(ctx context.Context) error {
	if n.state.Process != n.info["run_id"] {
		n.state.Replicas = 0
	}
	if err := n.countEvictions(ctx); err != nil {
		return err
	}
	return n.countReplicas(ctx)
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
	readCounters := time.Since(t.countersRead) >= countersEvery
	if readCounters {
		t.countersRead = time.Now()
	}
	return t.eachNode(func(n *node) error {
		err := n.checkState(ctx)
		if err == nil && readCounters {
			err = n.readCounters(ctx)
		}
		if err != nil {
			return err
		}
		n.state.checkpoint = checkpoint
		return n.updateState(ctx)
	})
}

// updateState stores the state, unless its key is gone.
func (n *node) updateState(ctx context.Context) error {
	n.stored = n.state.encode()
	reply, err := n.do(ctx, "SET", n.stateKey, n.stored, "XX")
	if err == nil && reply == nil {
		return n.lostKey(ctx, n.stateKey)
	}
	return err
}

// amendState stores a change of the state between two checkpoints.
func (n *node) amendState(ctx context.Context, change func(*state)) error {
	if err := n.checkState(ctx); err != nil {
		return err
	}
	change(&n.state)
	return n.updateState(ctx)
}

// isResumable reports whether every node has a checkpoint of this namespace for its present slots.
func (t *target) isResumable() bool {
	return !slices.ContainsFunc(t.nodes, func(n *node) bool {
		return n.state.checkpoint == "" || n.state.Source != t.owner.Source || n.state.Databases != t.owner.Databases || n.state.Layout != t.layout
	})
}

// startOver discards the checkpoints and the ledgers, so that all keys are copied.
func (t *target) startOver(ctx context.Context) error {
	return t.eachNode(func(n *node) error {
		n.state.checkpoint = ""
		n.state.Version = stateVersion
		if t.server.mapped {
			n.state.Version = mappedVersion
		}
		n.state.identity = t.owner.identity
		n.state.Layout = t.layout
		n.state.Evicted = 0
		n.stored = n.state.encode()
		n.hasLedger = false
		if err := n.doAll(ctx, n.atHome("SET", n.stateKey, n.stored)); err != nil {
			return err
		}
		return n.doAll(ctx, n.atHome("DEL", n.ledgerKey))
	})
}

// removeLeftovers deletes half-built values, and the keys of an earlier division of the slots. In a cluster it tries every possible
// name, which unlike a scan takes the same time for any number of keys.
func (t *target) removeLeftovers(ctx context.Context, n *node) error {
	var commands []command
	if !t.clustered {
		for _, db := range t.server.routes.all() {
			commands = append(commands, inDB(db, "DEL", temporaryPrefix)) // The name in earlier releases.
		}
		if last := n.state.Building; last != nil && hashslot.All().Contains(last.Slot) {
			commands = append(commands, inDB(last.DB, "DEL", t.temporaryKey(last.Slot)))
		}
	}
	for slot, owner := range t.owners {
		if owner != n {
			continue
		}
		args := []string{"DEL", t.temporaryKey(slot), t.inSlot(importer.ExportKey, slot), t.inSlot(ledgerKey, slot)}
		args = slices.DeleteFunc(args, func(key string) bool { return key == n.stateKey || key == n.ledgerKey })
		commands = append(commands, n.atHome(args...))
	}
	return n.doAll(ctx, commands...)
}

// confirm checks that the target still has everything that this run has written.
func (t *target) confirm(ctx context.Context) error {
	if err := t.checkOwner(ctx); err != nil {
		return err
	}
	if err := t.checkLayout(ctx); err != nil {
		return err
	}
	return t.eachNode(func(n *node) error {
		if err := n.checkState(ctx); err != nil {
			return err
		}
		return n.countEvictions(ctx)
	})
}

// removeState deletes the export's keys, in the order that the package comment explains. Each has a command of its own, since a proxy may
// hide shards.
func (t *target) removeState(ctx context.Context) error {
	t.opened = false // After an error the keys may be gone, so the next attempt begins as a new run does.
	t.stopHeartbeat()
	err := t.eachNode(func(n *node) error {
		return n.doAll(ctx, n.atHome("DEL", n.stateKey), n.atHome("DEL", n.ledgerKey))
	})
	for _, key := range []string{heartbeatKey, ownerKey} {
		if n := t.nodeOf(key); err == nil {
			err = n.doAll(ctx, n.atHome("DEL", key))
		}
	}
	return err
}
