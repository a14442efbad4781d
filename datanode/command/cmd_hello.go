package command

import (
	"strconv"

	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
)

// clientNameMax is the maximum length of a value of CLIENT SETNAME or SETINFO, in bytes. Redis has no limit.
const clientNameMax = 4096

// helloOptions holds the parsed arguments of HELLO.
type helloOptions struct {
	Proto      int // The RESP version, or 0 to leave it unchanged.
	Auth       bool
	Name       string
	Secret     []byte
	SetName    bool
	ClientName string
}

// parseHello parses and validates all options of HELLO, so that an invalid option leaves the session unchanged.
func parseHello(args [][]byte) (o helloOptions, refusal Error) {
	if len(args) > 1 {
		n, ok := datatype.ParseInt(args[1])
		if !ok {
			return o, "ERR Protocol version is not an integer or out of range"
		}
		if n < 2 || n > 3 {
			return o, "NOPROTO unsupported protocol version"
		}
		o.Proto = int(n)
	}
	for i := 2; i < len(args); i++ {
		left := len(args) - 1 - i
		switch {
		case is(args[i], "auth") && left >= 2:
			o.Auth = true
			o.Name = string(args[i+1])
			o.Secret = args[i+2]
			i += 2
		case is(args[i], "setname") && left >= 1:
			refusal = checkClientName("Client names", args[i+1])
			if refusal != "" {
				return o, refusal
			}
			o.SetName = true
			o.ClientName = string(args[i+1])
			i++
		default:
			return o, Error("ERR Syntax error in HELLO option '" + printable(args[i], 128) + "'")
		}
	}
	return o, ""
}

// checkClientName validates a client's name, library name or library version, and returns the error reply or "". what
// names the value in the error.
func checkClientName(what string, b []byte) Error {
	if len(b) > clientNameMax {
		return Error("ERR " + what + " cannot be longer than " + strconv.Itoa(clientNameMax) + " bytes.")
	}
	for _, c := range b {
		if c < '!' || c > '~' {
			return Error("ERR " + what + " cannot contain spaces, newlines or special characters.")
		}
	}
	return ""
}

func hello(c *Ctx) {
	o, refusal := parseHello(c.Args)
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	if o.Auth && !c.authenticate(o.Name, o.Secret) {
		return
	}
	sentinel := c.Session.Peer.Sentinel
	// Sentinel clients send HELLO without a token.
	if !c.Session.auth.grant.Valid() && (c.ex.limits.SentinelToken || !sentinel && o.Proto == 0) {
		c.Out.Error("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> " +
			"AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time")
		return
	}
	if o.SetName {
		c.Session.info.setName(o.ClientName)
	}
	if o.Proto != 0 {
		c.Session.setProto(o.Proto)
	}
	mode, role := c.Session.ns.redisMode(), "master"
	switch {
	case sentinel:
		mode = "sentinel"
		role = ""
	case !c.isPrimary():
		role = "replica"
	}
	c.Out.Map(6 + int(bit(role != "")) + int(bit(c.ex.zone != "")))
	wire.WriteTextField(c.Out, "server", "redis")
	wire.WriteTextField(c.Out, "version", redisVersion)
	wire.WriteIntField(c.Out, "proto", int64(c.Out.Proto()))
	wire.WriteIntField(c.Out, "id", c.Session.ID)
	wire.WriteTextField(c.Out, "mode", mode)
	if role != "" {
		wire.WriteTextField(c.Out, "role", role)
	}
	c.Out.BulkString("modules")
	c.Out.Array(0)
	if c.ex.zone != "" {
		wire.WriteTextField(c.Out, "availability_zone", c.ex.zone)
	}
}
