package command

import "math"

// ScriptCost is what the commands that scripts have called count for a namespace's rates.
//
// A script is atomic, so it can't be refused or slowed down halfway. Its cost is charged when it has ended, as a debt that later commands wait for.
// Bytes count only beyond the script's own request and reply, which are paid as those of any command: a value that it only passes on is paid once.
type ScriptCost struct{ Commands, InBytes, OutBytes uint64 }

func (c *ScriptCost) add(more ScriptCost) {
	c.Commands, c.InBytes, c.OutBytes = c.Commands+more.Commands, c.InBytes+more.InBytes, c.OutBytes+more.OutBytes
}

// argumentBytes is the size of a command without its framing.
func argumentBytes(args [][]byte) (n uint64) {
	for _, a := range args {
		n += uint64(len(a))
	}
	return n
}

// chargeScript charges what the script of this call has called. Its reply has so many bytes.
func (c *Ctx) chargeScript(called ScriptCost, reply int) {
	called.InBytes -= min(called.InBytes, argumentBytes(c.Args))
	called.OutBytes -= min(called.OutBytes, uint64(max(reply, 0)))
	if s := c.Session; s.registry == nil { // forwarded: rates are counted on the client's node, which gets the cost with the reply
		s.forwarded.scriptCost.add(called)
	} else {
		c.ex.chargeScriptCost(s, called)
	}
}

// chargeScriptCost adds a cost to the debts of a session's namespace on this node.
func (e *Executor) chargeScriptCost(s *Session, c ScriptCost) {
	if s.ns.rules == nil || c == (ScriptCost{}) {
		return
	}
	l, st, now := &s.ns.rules.limits, s.ns.state, e.env.Clock().UnixNano()
	owe := func(b *rateBucket, n, rate uint64) {
		if rate != 0 && n != 0 {
			b.charge(int(min(n, math.MaxInt)), rate, now)
		}
	}
	owe(&st.rates.commands, c.Commands, l.Commands.Hard)
	owe(&st.rates.inBytes, c.InBytes, l.InBytes.Hard)
	owe(&st.rates.outBytes, c.OutBytes, l.OutBytes.Hard)
}
