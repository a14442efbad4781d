package exporter

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
)

// changeMode says what may happen to the definitions that the target has.
type changeMode int

const (
	overwrite changeMode = iota
	addOnly              // The application may be using them.
)

// change creates, replaces or deletes one definition in one node.
type change struct {
	node       *node
	noun, name string
	commands   [][]string // The first refusal ends them.
	effect     string     // What is lost by the change, such as "replaces". It is empty if nothing is.
	// trial creates the definition under target.trialName, and undo deletes that. Both are nil for a change that needs no trial.
	trial, undo []string
}

type changes []change

func (list changes) overwrites() (lines []string) {
	for _, c := range list {
		line := fmt.Sprintf("%s the %s %.200q", c.effect, c.noun, c.name)
		if c.effect != "" && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return lines
}

// leaveOut removes the definition of a change from the export.
func (t *target) leaveOut(c change, kind string) {
	switch c.noun {
	case nounLibrary:
		t.definitions.leaveOutLibrary(kind, c.name)
	case nounIndex:
		t.definitions.leaveOutIndex(kind, c.name)
	default:
		t.definitions.note(importer.LeftOut, kind, c.name)
	}
}

// planDefinitions returns the changes that give all nodes the namespace's definitions. It leaves out those that the target is known to
// refuse, and writes nothing.
func (t *target) planDefinitions(ctx context.Context, mode changeMode) (all changes, err error) {
	for _, n := range t.nodes {
		list, err := t.planNode(ctx, n, mode)
		if err != nil {
			return nil, err
		}
		all = append(all, list...)
	}
	return all, nil
}

func (t *target) planNode(ctx context.Context, n *node, mode changeMode) (list changes, err error) {
	present, err := t.listDefinitions(ctx, n)
	if err != nil {
		return nil, err
	}
	// Leaving a definition out changes what may be deleted, so the plan is made again until it leaves out no more.
	for remaining := -1; remaining != len(t.definitions.libraries)+len(t.definitions.indexes); {
		remaining = len(t.definitions.libraries) + len(t.definitions.indexes)
		list = slices.DeleteFunc(append(t.libraryChanges(present, mode), t.indexChanges(present, mode)...), t.isRefused)
	}
	for i, c := range list {
		list[i].node = n
		if _, tried := t.trials[trialKey(c)]; c.trial != nil && !tried {
			t.definitions.markUnchecked(fmt.Sprintf("whether the target accepts the %s %.200q, which a run tries before it changes anything", c.noun, c.name))
		}
	}
	return list, nil
}

// isRefused reports whether the rights or a trial have shown that a change would fail, and then adds it to the report.
func (t *target) isRefused(c change) bool {
	var names []string
	for _, args := range append(slices.Clone(c.commands), c.undo) {
		if args != nil {
			names = append(names, commandName(args))
		}
	}
	denied := t.server.firstDenied(names...)
	refusal := t.trials[trialKey(c)]
	switch {
	case denied != "" && c.effect == effectDeletes:
		t.definitions.note(importer.LeftOut, deniedKind("deletion of a "+c.noun, denied), c.name)
	case denied != "":
		t.leaveOut(c, deniedKind(c.noun, denied))
	case refusal != "":
		t.leaveOut(c, fmt.Sprintf("%s: %s refused with %s", c.noun, c.trial[0], refusal))
	}
	return denied != "" || refusal != ""
}

const (
	effectDeletes  = "deletes"
	effectReplaces = "replaces"
)

func trialKey(c change) string { return strings.Join(c.trial, "\x00") }

// tryDefinitions loads each new definition under a reserved name, and deletes it again. It leaves out those that the target refuses.
func (t *target) tryDefinitions(ctx context.Context) error {
	t.shared.writing.Lock()
	defer t.shared.writing.Unlock()
	return t.runTrials(ctx, overwrite)
}

func (t *target) runTrials(ctx context.Context, mode changeMode) error {
	list, err := t.planDefinitions(ctx, mode)
	if err != nil {
		return err
	}
	for _, c := range list {
		if _, tried := t.trials[trialKey(c)]; c.trial == nil || tried {
			continue
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if _, err := c.node.define(ctx, c.undo); err != nil { // An interrupted run may have left its trial.
			return err
		}
		refusal, err := c.node.define(ctx, c.trial)
		if err == nil && refusal == "" {
			_, err = c.node.define(ctx, c.undo)
		}
		if err != nil {
			return err
		}
		t.trials[trialKey(c)] = importer.ReplyError(strings.ReplaceAll(string(refusal), t.trialName(), ""))
	}
	_, err = t.planDefinitions(ctx, mode)
	return err
}

// define runs commands about definitions until one is refused. They belong to database 0, and Kvrocks allows none in a transaction.
func (n *node) define(ctx context.Context, commands ...[]string) (importer.ReplyError, error) {
	if err := n.selectDB(ctx, 0); err != nil {
		return "", err
	}
	defer n.closeOnCancel(ctx)()
	for _, args := range commands {
		replies, err := n.pipeline(nil, []command{{args: args}})
		if _, refusal := firstRefusal(replies); refusal != "" || err != nil {
			return refusal, err
		}
	}
	return "", nil
}

// copyDefinitions returns the number of changes that it has made. It plans for one node after the other, since a cluster may pass an
// index on to its other primaries.
func (t *target) copyDefinitions(ctx context.Context, mode changeMode) (made int64, err error) {
	t.shared.writing.Lock()
	defer t.shared.writing.Unlock()
	if err := t.runTrials(ctx, mode); err != nil {
		return 0, err
	}
	for _, n := range t.nodes {
		list, err := t.planNode(ctx, n, mode)
		if err != nil {
			return made, err
		}
		applied, err := t.applyChanges(ctx, list)
		made += applied
		if err != nil {
			return made, err
		}
	}
	return made, nil
}

// applyChanges repeats the refused changes as long as others succeed, because a function may have moved between two libraries.
func (t *target) applyChanges(ctx context.Context, pending changes) (made int64, err error) {
	for len(pending) > 0 {
		var refused changes
		var refusals []importer.ReplyError
		for _, c := range pending {
			if ctx.Err() != nil {
				return made, context.Cause(ctx)
			}
			refusal, err := c.node.define(ctx, c.commands...)
			if err != nil {
				return made, err
			}
			if refusal == "" {
				made++
				continue
			}
			refused = append(refused, c)
			refusals = append(refusals, refusal)
		}
		if len(refused) == len(pending) {
			for i, c := range refused {
				t.leaveOut(c, fmt.Sprintf("%s: %s refused with %s", c.noun, c.commands[0][0], refusals[i]))
			}
			break
		}
		pending = refused
	}
	return made, nil
}
