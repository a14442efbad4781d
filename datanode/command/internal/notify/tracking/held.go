package tracking

// heldChanges are the changes of a batch's commands whose invalidations wait until it is known that the batch won't be discarded.
type heldChanges struct {
	names    []byte
	list     []keyChange // The offsets are relative to the names of their own command.
	commands []heldCommand
}

// heldCommand has the lengths of one command's parts of heldChanges.
type heldCommand struct{ nameBytes, changes int }

// These limit the held changes of a batch. Further invalidations are sent at once.
const (
	heldBytesMax   = 32 << 10
	heldChangesMax = 1 << 10
)

// tryHold holds the current command's changes, and reports whether they fit.
func (c *Changes) tryHold() bool {
	h := &c.held
	if c.all || len(h.names)+len(c.names) > heldBytesMax || len(h.list)+len(c.list) > heldChangesMax {
		return false
	}
	if len(c.list) > 0 {
		h.names = append(h.names, c.names...)
		h.list = append(h.list, c.list...)
		h.commands = append(h.commands, heldCommand{len(c.names), len(c.list)})
	}
	return true
}

// SendHeld sends the invalidations that EndCommand has held back. The batch must call it before its commit, and before the commands
// of a session that may receive invalidations.
func (c *Changes) SendHeld() {
	names, list := c.held.names, c.held.list
	for _, cmd := range c.held.commands {
		c.of.invalidateChanges(&Changes{names: names[:cmd.nameBytes], list: list[:cmd.changes]}, nil)
		names = names[cmd.nameBytes:]
		list = list[cmd.changes:]
	}
	c.held.reset()
}

func (h *heldChanges) reset() {
	*h = heldChanges{names: h.names[:0], list: h.list[:0], commands: h.commands[:0]}
}
