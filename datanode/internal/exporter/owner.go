package exporter

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

var (
	// ErrSuperseded means that a newer run writes to the same target, or has finished the export.
	ErrSuperseded = errors.New("another run of this export has taken over")
	// errLooksFinished means that the target's keys may be the application's, because a finished export leaves no trace.
	errLooksFinished = errors.New("the namespace is read-only and the target has keys, as after a finished export, so nothing was written: " +
		"to start over, empty the target, or run atoll ns read-only NAME off and use --replace")
	// errHasKeys means that the target has keys that no unfinished export accounts for.
	errHasKeys = errors.New("the target already has keys, so nothing was written: use --replace to overwrite them, and to delete those that the namespace lacks")
	// errForeign means that the target has the keys of an export that this one can't continue.
	errForeign = errors.New("the target holds an export of another namespace, or an unreadable checkpoint, so nothing was written: use --replace to overwrite it")
	// errStateGone means that the export's keys have disappeared during a run, unlike other keys.
	errStateGone = errors.New("the export's checkpoint is gone from the target, whose keys may now be in use: if they aren't, repeat the command with --replace")
)

// fenceWait is how long a new run waits for its predecessor's last batch if it can't close that run's connections.
const fenceWait = 3 * time.Second

// owner is the content of the owner key.
type owner struct {
	Source string `json:"source"`
	// Run is greater than that of all earlier runs. It starts from the time, because a finished export leaves no number behind.
	Run     int64  `json:"run"`
	Client  string `json:"client"` // The name of the run's connections.
	Finish  bool   `json:"finish"`
	Replace bool   `json:"replace"` // This run or an earlier one of the same export has had Config.Replace.
}

func (t *target) readOwner(ctx context.Context) (found owner, err error) {
	text, err := t.nodeOf(ownerKey).text(ctx, "GET", ownerKey)
	if json.Unmarshal([]byte(text), &found) != nil {
		return owner{}, err
	}
	return found, err
}

// isSupersededBy reports whether other is a newer run of the same export.
func (t *target) isSupersededBy(other owner) bool {
	return other != t.owner && other.Source == t.owner.Source && other.Run >= t.owner.Run
}

func (t *target) checkOwner(ctx context.Context) error {
	switch found, err := t.readOwner(ctx); {
	case err != nil, found == t.owner:
		return err
	case t.isSupersededBy(found):
		return ErrSuperseded
	}
	return t.nodeOf(ownerKey).lostKey(ctx, ownerKey)
}

// occupant says whose export a target holds.
type occupant int

const (
	noExport occupant = iota
	ownExport
	foreignExport
)

// readOccupant reads the nodes' states and the owner key.
func (t *target) readOccupant(ctx context.Context) (occupant, owner, error) {
	if err := t.eachNode(func(n *node) error { return n.readState(ctx) }); err != nil {
		return noExport, owner{}, err
	}
	previous, err := t.readOwner(ctx)
	var sources []string
	if previous.Run != 0 {
		sources = append(sources, previous.Source)
	}
	for _, n := range t.nodes {
		if n.stored != "" {
			sources = append(sources, n.state.Source)
		}
	}
	switch {
	case len(sources) == 0:
		return noExport, previous, err
	case slices.ContainsFunc(sources, func(source string) bool { return source != t.owner.Source }):
		return foreignExport, previous, err
	}
	return ownExport, previous, err
}

// admit decides whether this run may write to the target, and returns the present owner. It writes nothing.
func (t *target) admit(ctx context.Context) (owner, error) {
	found, previous, err := t.readOccupant(ctx)
	switch {
	case err != nil:
		return previous, err
	case t.opened:
		return previous, t.readmit(ctx, found, previous)
	case found == ownExport && previous.Finish && !t.Finish:
		return previous, t.failIfRunning(ctx, previous)
	case found == noExport && t.Replace:
		return previous, t.failIfFinished(ctx)
	case found == ownExport, t.Replace:
		return previous, nil
	case found == foreignExport:
		return previous, errForeign
	}
	if err := t.failIfKeys(ctx, errHasKeys); err != nil {
		return previous, err
	}
	return previous, t.checkDefinitionConflicts(ctx)
}

// failIfRunning keeps a follower that a supervisor has restarted from taking the target back from a finishing run.
func (t *target) failIfRunning(ctx context.Context, finishing owner) error {
	clients, err := t.nodeOf(ownerKey).clientsNamed(ctx, finishing.Client)
	if len(clients) > 0 {
		return errors.New("another run is finishing this export, so nothing was written: only a run with --finish can take over")
	}
	if importer.Refused(err) {
		return nil
	}
	return err
}

// failIfFinished keeps a repeated command from overwriting the application's writes after the export has finished.
func (t *target) failIfFinished(ctx context.Context) error {
	source, err := t.readSource(ctx)
	if err != nil || !source.readOnly {
		return err
	}
	return t.failIfKeys(ctx, errLooksFinished)
}

// readmit is admit after a lost connection. Replace doesn't apply: the application may have moved to the target meanwhile.
func (t *target) readmit(ctx context.Context, found occupant, previous owner) error {
	switch {
	case found == foreignExport:
		return errors.New("the target now holds an export of another namespace, or an unreadable checkpoint, so this export has stopped")
	case t.isSupersededBy(previous):
		return ErrSuperseded
	case found == ownExport:
		return nil
	}
	source, err := t.readSource(ctx)
	if err != nil {
		return err
	}
	err = t.failIfKeys(ctx, errStateGone)
	switch {
	case !source.readOnly || t.Finish:
		return err
	case err == nil && source.keys > 0: // The target has lost everything, before or after another run has finished.
		return errStateGone
	case err == nil, errors.Is(err, errStateGone):
		return fmt.Errorf("%w, and has finished it: the namespace is read-only, and the checkpoint is gone from the target", ErrSuperseded)
	}
	return err
}

func (t *target) failIfKeys(ctx context.Context, failure error) error {
	return t.eachNode(func(n *node) (err error) {
		for db := 0; db < t.server.databases && err == nil; db++ {
			err = n.scanKeys(ctx, db, func([]string) error { return failure })
		}
		return err
	})
}

// Open implements follow.Target.
func (t *target) Open(ctx context.Context) (checkpoints []string, err error) {
	clear(t.batched)
	t.batchBytes = 0
	if err := t.reconnect(ctx, t.takeOver); err != nil {
		return nil, err
	}
	t.opened = true
	for _, n := range t.nodes {
		checkpoints = append(checkpoints, n.state.checkpoint)
	}
	return checkpoints, nil
}

// takeOver makes this run the target's only writer, and leaves a valid state on every node.
func (t *target) takeOver(ctx context.Context) error {
	if t.owner.Client == "" {
		t.owner.Client = "atoll-export-" + rand.Text()
	}
	for _, n := range t.nodes { // The name precedes the check of the owner, so that a successor finds every connection that passed it.
		if _, err := n.do(ctx, "CLIENT", "SETNAME", t.owner.Client); isTransient(err) {
			return err
		}
	}
	previous, err := t.admit(ctx)
	if err == nil && previous != t.owner {
		err = t.replaceOwner(ctx, previous)
	}
	if err != nil {
		return err
	}
	resume := t.isResumable()
	if resume && t.Replace && !t.LeaveOut && !t.opened { // This is the way to copy what is missing, once the target can take it.
		report, err := t.readReport(ctx)
		if err != nil {
			return err
		}
		resume = report.Count(importer.LeftOut) == 0
	}
	if !resume {
		if err := t.startOver(ctx); err != nil {
			return err
		}
	}
	return t.eachNode(func(n *node) error { return t.removeLeftovers(ctx, n) })
}

func (t *target) replaceOwner(ctx context.Context, previous owner) error {
	if !t.opened {
		t.owner.Run = max(previous.Run+1, time.Now().UnixMicro())
		t.owner.Finish = t.Finish
		t.owner.Replace = t.Replace || previous.Replace
	}
	text, _ := json.Marshal(t.owner) // Strings and integers can't fail.
	if _, err := t.nodeOf(ownerKey).do(ctx, "SET", ownerKey, string(text)); err != nil {
		return err
	}
	if previous.Client == "" || previous.Client == t.owner.Client {
		return nil
	}
	return t.eachNode(func(n *node) error {
		err := n.disconnect(ctx, previous.Client)
		if importer.Refused(err) {
			t.Log.Warn("can't close the connections of the earlier run: make sure that it has stopped", "err", err)
			err = scan.Wait(ctx, fenceWait)
		}
		if err != nil {
			return err
		}
		return n.readState(ctx) // The earlier run may have written since admit.
	})
}

// clientsNamed returns the ids of the connections that have a name.
func (n *node) clientsNamed(ctx context.Context, name string) (ids []string, err error) {
	clients, err := n.text(ctx, "CLIENT", "LIST")
	for line := range strings.Lines(clients) {
		if fields := strings.Fields(line); slices.Contains(fields, "name="+name) {
			ids = append(ids, strings.TrimPrefix(fields[0], "id="))
		}
	}
	return ids, err
}

// disconnect closes the connections that have a name.
func (n *node) disconnect(ctx context.Context, name string) error {
	ids, err := n.clientsNamed(ctx, name)
	for i := 0; i < len(ids) && err == nil; i++ {
		_, err = n.do(ctx, "CLIENT", "KILL", "ID", ids[i])
	}
	return err
}
