// Package failover parses the options of the FAILOVER command.
package failover

import (
	"net"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/arg"
	"github.com/atolldb/atoll/datanode/datatype"
)

// timeoutMax bounds the TIMEOUT option.
const timeoutMax = 24 * time.Hour

// Options are the options of FAILOVER. Those that are missing are zero.
type Options struct {
	Address string // The host and port of the TO option.
	Timeout time.Duration
	Abort   bool
}

// Parse parses the arguments of FAILOVER as Redis does.
func Parse(args [][]byte) (o Options, refusal family.Error) {
	force := false
	for len(args) > 0 {
		n := 1
		switch {
		case arg.Is(args[0], "timeout") && len(args) > 1 && o.Timeout == 0:
			ms, ok := datatype.ParseInt(args[1])
			if !ok {
				return o, family.ErrNotInteger
			}
			if ms <= 0 {
				return o, "ERR FAILOVER timeout must be greater than 0"
			}
			o.Timeout, n = time.Duration(min(ms, timeoutMax.Milliseconds()))*time.Millisecond, 2
		case arg.Is(args[0], "abort") && !o.Abort:
			o.Abort = true
		case arg.Is(args[0], "to") && len(args) > 2 && o.Address == "":
			if _, ok := datatype.ParseInt(args[2]); !ok {
				return o, family.ErrNotInteger
			}
			o.Address, n = net.JoinHostPort(string(args[1]), string(args[2])), 3
		case arg.Is(args[0], "force") && !force:
			force = true
		default:
			return o, family.ErrSyntax
		}
		args = args[n:]
	}
	switch {
	case o.Abort && (force || o.Address != "" || o.Timeout != 0):
		return o, family.ErrSyntax
	case force && (o.Address == "" || o.Timeout == 0):
		return o, "ERR FAILOVER with force option requires both a timeout and target HOST and IP."
	case force:
		return o, "ERR FAILOVER FORCE is not supported: to promote a replica that lacks some writes, use atoll group promote --accept-loss"
	}
	return o, ""
}
