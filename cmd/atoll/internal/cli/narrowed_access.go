package cli

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// Changes collects the metadata changes of one command. If any has ended or narrowed access, and some data node lacks the last one,
// the command fails with ErrNotApplied after it has printed its result. It is safe for concurrent use.
type Changes struct {
	mu       sync.Mutex
	narrowed bool
	last     adminapi.Change
	repeat   []string
}

// Note records the response to a change. Only the last change needs to have waited, because nodes apply changes in order.
func (c *Changes) Note(change adminapi.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.narrowed = c.narrowed || change.NarrowsAccess
	if change.Revision >= c.last.Revision {
		c.last = change
	}
}

// RepeatWith adds a command that makes the changes again if they were lost, and otherwise does no harm.
func (c *Changes) RepeatWith(words ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.repeat = append(c.repeat, shellLine(words))
}

// ExplainUnchecked adds a warning to the error of a command that has failed before the change that waits for the data nodes.
// The next run can't give that warning, because it finds the earlier changes made.
func (c *Changes) ExplainUnchecked(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.narrowed {
		return err
	}
	return fmt.Errorf("%w; changes that end access are committed, and may not have reached all data nodes: apply the file again after a region's promotion", err)
}

// conclude returns the result of a command whose own result is err. Another failure keeps its exit code.
func (c *Changes) conclude(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case errors.Is(err, ErrNotApplied):
	case !c.narrowed || len(c.last.LaggingNodes) == 0:
		return err
	case err != nil:
		err = fmt.Errorf("%w; %s", err, CheckApplied(c.last, "what it forbids").Error())
	default:
		err = CheckApplied(c.last, "what it forbids")
	}
	if len(c.repeat) == 0 {
		return err
	}
	commands := strings.Join(c.repeat, "; ")
	if !strings.Contains(commands, " --idempotency-key=") {
		err = fmt.Errorf("%w; a second run in this region doesn't check them again", err)
	}
	return fmt.Errorf("%w; if their region is promoted without the change, run this with that region's --admin-addr; it is safe to repeat: %s", err, commands)
}

// CheckApplied returns ErrNotApplied if some data nodes lack a change. ended names what they may still accept. Revocations call it
// themselves, because the metadata nodes of earlier releases don't set NarrowsAccess.
func CheckApplied(change adminapi.Change, ended string) error {
	if len(change.LaggingNodes) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s may accept %s until they receive the change", ErrNotApplied, strings.Join(change.LaggingNodes, ", "), ended)
}
