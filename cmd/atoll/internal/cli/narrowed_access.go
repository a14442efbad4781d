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
	return fmt.Errorf("%w; if their region is promoted before then, run this there, which is safe to repeat: %s", err, strings.Join(c.repeat, "; "))
}

// CheckApplied returns ErrNotApplied if some data nodes lack a change. ended names what they may still accept. Revocations call it
// themselves, because the metadata nodes of earlier releases don't set NarrowsAccess.
func CheckApplied(change adminapi.Change, ended string) error {
	if len(change.LaggingNodes) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s may accept %s until they receive the change", ErrNotApplied, strings.Join(change.LaggingNodes, ", "), ended)
}
