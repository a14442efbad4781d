package exporter

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
)

var (
	// ErrSuperseded means that a newer run writes to the same target, or has finished the export.
	ErrSuperseded = errors.New("another run of this export has taken over")
	// errLooksFinished means that the target's keys may be the application's, because a finished export leaves no trace.
	errLooksFinished = errors.New("the namespace is read-only and the target has keys, as after a finished export, so no key was written: " +
		"to start over, empty the target, or run atoll ns read-only NAME off and use --replace")
	// errHasKeys means that the target has keys that no unfinished export accounts for.
	errHasKeys = errors.New("the target already has keys, so nothing was written: use --replace to overwrite them, and to delete those that the namespace lacks")
	// errForeign means that the target has the keys of an export that this one can't continue.
	errForeign = errors.New("the target holds an export of another namespace, or an unreadable checkpoint, so nothing was written: use --replace to overwrite it")
	// errStateGone means that the export's keys have disappeared during a run, unlike other keys.
	errStateGone = errors.New("the export's checkpoint is gone from the target, whose keys may now be in use: if they aren't, repeat the command with --replace")
)

// owner is the content of the owner key.
type owner struct {
	identity
	// Run is greater than that of all earlier runs. It starts from the time, because a finished export leaves no number behind.
	Run     int64  `json:"run"`
	Client  string `json:"client"` // The name of the run's connections.
	Finish  bool   `json:"finish"`
	Replace bool   `json:"replace"` // This run or an earlier one of the same export has had Config.Replace.
	Fence   fence  `json:"fence,omitempty"`
	// Unfenced means that a late batch may have overwritten a key since the export began.
	Unfenced bool `json:"unfenced,omitempty"`
}

func newClientName() string { return "atoll-export-" + rand.Text() }

func (t *target) readOwner(ctx context.Context) (owner, error) {
	text, err := t.nodeOf(ownerKey).text(ctx, "GET", ownerKey)
	return decodeOwner([]byte(text)), err
}

func decodeOwner(text []byte) (found owner) {
	if json.Unmarshal(text, &found) != nil {
		return owner{}
	}
	return found
}

// replaces reports whether this run or an earlier one of the same export has had Config.Replace.
func (t *target) replaces() bool { return t.Replace || t.replacedBefore }

// isSupersededBy reports whether other is a newer run of the same export.
func (t *target) isSupersededBy(other owner) bool {
	sameExport := other.continues(t.owner.identity) || t.owner.continues(other.identity)
	return sameExport && other.Client != t.owner.Client && other.Run >= t.owner.Run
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
	var found []identity
	if previous.Run != 0 {
		found = append(found, previous.identity)
	}
	for _, n := range t.nodes {
		if n.stored != "" {
			found = append(found, n.state.identity)
		}
	}
	switch {
	case len(found) == 0:
		return noExport, previous, err
	case slices.ContainsFunc(found, func(other identity) bool { return !t.owner.continues(other) }):
		return foreignExport, previous, err
	}
	return ownExport, previous, err
}

// admit decides whether this run may write to the target, and returns what it holds. It writes nothing.
func (t *target) admit(ctx context.Context) (occupant, owner, error) {
	found, previous, err := t.readOccupant(ctx)
	if err != nil {
		return found, previous, err
	}
	if t.opened {
		return found, previous, t.readmit(ctx, found, previous)
	}
	t.replacedBefore = found == ownExport && previous.Replace
	if err := t.failIfOverlapping(ctx, previous); err != nil {
		return found, previous, err
	}
	return found, previous, t.admitNewRun(ctx, found, previous)
}

func (t *target) admitNewRun(ctx context.Context, found occupant, previous owner) error {
	switch {
	case found == ownExport && previous.Finish && !t.Finish:
		return t.failIfFinishing(ctx, previous)
	case found == noExport && t.Replace:
		return t.failIfFinished(ctx)
	case found == ownExport, t.Replace:
		return nil
	case found == foreignExport:
		return errForeign
	}
	if err := t.failIfKeys(ctx, errHasKeys); err != nil {
		return err
	}
	return t.checkDefinitionConflicts(ctx)
}

// failIfOverlapping keeps the export out of the databases of another one. Config.Replace may only displace an export of exactly the same
// databases, or change the databases of the namespace's own export.
func (t *target) failIfOverlapping(ctx context.Context, atHome owner) error {
	n := t.nodeOf(ownerKey)
	ours := t.owner.Databases
	for db := range t.server.databases {
		if err := n.selectDB(ctx, db); err != nil {
			return err
		}
		reply, err := n.conn.Do(ctx, "GET", ownerKey)
		if err != nil {
			return n.explain("GET", err)
		}
		text, _ := reply.([]byte)
		other := decodeOwner(text)
		displaceable := db == n.home && (slices.Equal(other.Databases.targets(), ours.targets()) || t.owner.isSameNamespace(atHome.identity))
		if other.Run != 0 && other.Databases.overlaps(ours) && !displaceable {
			return fmt.Errorf("another export is unfinished in the target's databases %v, so nothing was written: use --map to give each namespace its own, "+
				"or stop that export and delete the keys %s* in database %d", other.Databases.targets(), importer.ExportKey, db)
		}
	}
	return nil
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
	for _, db := range t.server.routes.all() {
		if err := t.scanKeys(ctx, db, func(*node, []string) error { return failure }); err != nil {
			return err
		}
	}
	return nil
}

// isFinishedByAnother reports whether the target shows that a newer run is finishing the export, or may have finished it.
func (t *target) isFinishedByAnother(ctx context.Context) (bool, error) {
	if err := t.connect(ctx); err != nil {
		return false, err
	}
	found, previous, err := t.readOccupant(ctx)
	if err != nil || found != noExport {
		return previous.Finish && t.isSupersededBy(previous), err
	}
	err = t.failIfKeys(ctx, errHasKeys)
	if errors.Is(err, errHasKeys) {
		return true, nil
	}
	return false, err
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
	if err := t.nameConnections(ctx); err != nil {
		return err
	}
	_, previous, err := t.admit(ctx)
	if err != nil {
		return err
	}
	if err := t.replaceOwner(ctx, previous); err != nil {
		return err
	}
	if err := t.eachNode(func(n *node) error { return t.removeLeftovers(ctx, n) }); err != nil {
		return err
	}
	resume := t.isResumable()
	if resume && t.Replace && !t.LeaveOut && !t.opened { // This is the way to copy what is missing, once the target can take it.
		report, err := t.readLedgers(ctx, func(e entry) bool { return !e.NeedsLeaveOut })
		if err != nil {
			return err
		}
		resume = report.Count(importer.LeftOut) == 0 && !slices.ContainsFunc(t.nodes, func(n *node) bool { return n.state.Evicted > 0 })
	}
	if !resume {
		return t.startOver(ctx)
	}
	for _, n := range t.nodes {
		n.state.identity = t.owner.identity
	}
	return nil
}

// replaceOwner writes the owner key, and fences all earlier connections. It closes those of the previous run before the write too, since
// that run's name would be lost if this run died right after it.
func (t *target) replaceOwner(ctx context.Context, previous owner) error {
	if !t.opened {
		t.owner.Run = max(previous.Run+1, time.Now().UnixMicro())
		t.owner.Finish = t.Finish
		t.owner.Replace = t.replaces()
		t.owner.Fence = t.fence
	}
	fenced := t.canFence(previous)
	t.owner.Unfenced = t.owner.Unfenced || previous.Unfenced || !fenced
	if err := t.disconnectPredecessor(ctx, previous); err != nil {
		return err
	}
	if t.Finish {
		if err := t.startHeartbeat(ctx); err != nil {
			return err
		}
	}
	if err := t.writeOwner(ctx, previous); err != nil {
		return err
	}
	if err := t.disconnectPredecessor(ctx, previous); err != nil {
		return err
	}
	if !fenced {
		if err := t.awaitLateBatches(ctx); err != nil {
			return err
		}
	}
	if t.fence == transactionFence {
		t.nodes[0].guard = t.watchOwner
	}
	return t.eachNode(func(n *node) error { return n.readState(ctx) }) // An earlier connection may have written since admit.
}

// writeOwner doesn't create the key if it has existed, so that a late write can't make a finished export look unfinished.
func (t *target) writeOwner(ctx context.Context, previous owner) error {
	text, _ := json.Marshal(t.owner) // Strings and integers can't fail.
	args := []string{"SET", ownerKey, string(text)}
	if previous.Run != 0 {
		args = append(args, "XX")
	}
	n := t.nodeOf(ownerKey)
	reply, err := n.do(ctx, args...)
	if err == nil && reply == nil {
		return n.lostKey(ctx, ownerKey)
	}
	return err
}
