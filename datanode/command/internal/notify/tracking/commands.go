package tracking

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
)

const (
	errTrackingTwice    = family.Error("ERR A client can only redirect to a single other client")
	errTrackingNoTarget = family.Error("ERR The client ID you want redirect to does not exist")
	errCachingOff       = family.Error("ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")
	errCachingYes       = family.Error("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	errCachingNo        = family.Error("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
)

// ParseMode parses the options of CLIENT TRACKING, which follow ON or OFF.
func ParseMode(args [][]byte, mayRedirectTo func(id int64) bool) (mode *Mode, refusal family.Error) {
	mode = new(Mode)
	for i := 0; i < len(args); i++ {
		more := i+1 < len(args)
		switch a := args[i]; {
		case wire.IsKeyword(a, "redirect") && more:
			if mode.Redirect != 0 {
				return nil, errTrackingTwice
			}
			i++
			id, ok := datatype.ParseInt(args[i])
			if !ok {
				return nil, family.ErrNotInteger
			}
			if !mayRedirectTo(id) {
				return nil, errTrackingNoTarget
			}
			mode.Redirect = id
		case wire.IsKeyword(a, "prefix") && more:
			i++
			mode.Prefixes = append(mode.Prefixes, string(args[i]))
		case wire.IsKeyword(a, "bcast"):
			mode.Broadcast = true
		case wire.IsKeyword(a, "optin"):
			mode.OptIn = true
		case wire.IsKeyword(a, "optout"):
			mode.OptOut = true
		case wire.IsKeyword(a, "noloop"):
			mode.NoLoop = true
		default:
			return nil, family.ErrSyntax
		}
	}
	return mode, ""
}

// WriteInfo writes the reply to CLIENT TRACKINGINFO.
func (c *Client) WriteInfo(out *family.Reply) {
	mode := c.Mode()
	flags, redirect, prefixes := []string{"off"}, int64(-1), []string(nil)
	if mode != nil {
		flags, redirect, prefixes = []string{"on"}, mode.Redirect, mode.Prefixes
		for _, f := range []struct {
			name string
			on   bool
		}{
			{"bcast", mode.Broadcast}, {"optin", mode.OptIn}, {"caching-yes", mode.OptIn && c.Caching}, {"optout", mode.OptOut},
			{"caching-no", mode.OptOut && c.Caching}, {"noloop", mode.NoLoop}, {"broken_redirect", c.RedirectBroken()},
		} {
			if f.on {
				flags = append(flags, f.name)
			}
		}
	}
	out.Map(3)
	out.BulkString("flags")
	out.Set(len(flags))
	wire.WriteElements(out, flags)
	wire.WriteIntField(out, "redirect", redirect)
	out.BulkString("prefixes")
	wire.WriteStrings(out, prefixes)
}

// Flags returns the session's CLIENT LIST flags for client-side caching.
func (c *Client) Flags() (flags string) {
	mode := c.Mode()
	if mode == nil {
		return ""
	}
	flags = "t"
	if c.RedirectBroken() {
		flags += "R"
	}
	if mode.Broadcast {
		flags += "B"
	}
	return flags
}

// SetCaching implements CLIENT CACHING, which in OPTIN or OPTOUT mode decides whether the next command's keys are
// tracked.
func (c *Client) SetCaching(call *family.Ctx) {
	mode := c.Mode()
	switch {
	case mode == nil:
		call.Fail(errCachingOff)
	case wire.IsKeyword(call.Args[2], "yes") && !mode.OptIn:
		call.Fail(errCachingYes)
	case wire.IsKeyword(call.Args[2], "no") && !mode.OptOut:
		call.Fail(errCachingNo)
	case !wire.IsKeyword(call.Args[2], "yes") && !wire.IsKeyword(call.Args[2], "no"):
		call.Fail(family.ErrSyntax)
	default:
		c.Caching = true
		call.Out.OK()
	}
}
