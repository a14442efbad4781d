package monitor

import (
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/tenant"
)

// These limit the number and the length of the arguments that are shown. Redis has no limit.
const (
	argsMax     = 256
	argBytesMax = 4096
	// lineBytesMax is the length of a line after which the remaining arguments are omitted. It keeps a single command
	// from filling a monitor's queue.
	lineBytesMax = queueBytesMax / 16
)

// Caller describes the session that has executed a command.
type Caller struct {
	Grant     tenant.Grant
	Namespace string // The namespace's name, which only admins are shown.
	DB        int
	Addr      string // Empty if a replica has forwarded the command.
	Socket    bool   // Addr is that of a Unix socket.
	Scripted  bool   // A script has called the command.
}

// Line is an executed command, truncated to what MONITOR shows.
type Line struct {
	Caller
	at   time.Time
	args []byte // The quoted arguments, each preceded by a space.
}

// NewLine formats a command. name is the command's full name, such as "config|set". The line keeps no reference to args.
func NewLine(caller Caller, at time.Time, name string, args [][]byte) *Line {
	l, n := &Line{Caller: caller, at: at}, 0
	for a := range (wire.DisplayLimits{Count: argsMax, Bytes: argBytesMax}).DisplayArgs(name, args) {
		if len(l.args) > lineBytesMax {
			l.args = fmt.Appendf(l.args, ` "... (%d more arguments)"`, len(args)-n)
			break
		}
		l.args = appendQuoted(append(l.args, ' '), a)
		n++
	}
	return l
}

// Args returns the command's quoted arguments, which must not be modified.
func (l *Line) Args() []byte { return l.args }

// encode returns the line as a RESP simple string. For admins, the namespace's name precedes the client's address.
func (l *Line) encode(admin bool) []byte {
	addr := l.Addr
	switch {
	case l.Scripted:
		addr = "lua"
	case addr == "":
		addr = "replica:0"
	case l.Socket:
		addr = "unix:" + addr
	}
	if admin && l.Namespace != "" {
		addr = l.Namespace + " " + addr
	}
	return fmt.Appendf(nil, "+%d.%06d [%d %s]%s\r\n", l.at.Unix(), l.at.Nanosecond()/1000, l.DB, addr, l.args)
}

// appendQuoted appends a in quotes, as Redis' sdscatrepr does.
func appendQuoted(dst, a []byte) []byte {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	for _, c := range a {
		switch {
		case c == '\\' || c == '"':
			dst = append(dst, '\\', c)
		case c == '\n':
			dst = append(dst, '\\', 'n')
		case c == '\r':
			dst = append(dst, '\\', 'r')
		case c == '\t':
			dst = append(dst, '\\', 't')
		case c == '\a':
			dst = append(dst, '\\', 'a')
		case c == '\b':
			dst = append(dst, '\\', 'b')
		case c < ' ' || c > '~':
			dst = append(dst, '\\', 'x', hex[c>>4], hex[c&15])
		default:
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}
