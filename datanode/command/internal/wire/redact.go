package wire

import (
	"iter"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/internal/access/secrettext"
)

// Other clients see a command's arguments in the slow log and in MONITOR. No token or password may be shown there, even if it was
// sent in the wrong place or the command was refused.

// redactedWord replaces a secret in the slow log and in MONITOR, as in Redis.
const redactedWord = "(redacted)"

// secretAt reports whether argument i of a command must be hidden from other clients, because it is a token or the user
// name that accompanies a token.
func secretAt(name string, args [][]byte, i int) bool {
	switch name {
	case "auth", "movex":
		return i > 0
	case "hello":
		return i > 1 && IsKeyword(args[i-1], "auth") || i > 2 && IsKeyword(args[i-2], "auth") // Even if the client omitted the version.
	case "namespace|add", "namespace|set", "namespace|del", "namespace|get": // A token may have been typed in place of the name.
		return i > 2 || secrettext.Contains(string(args[i]))
	case "acl|setuser":
		return i > 2
	case "config|set": // Atoll refuses these settings, but the attempt still contains a secret.
		return i > 2 && slices.ContainsFunc(secretSettings[:], func(setting string) bool { return IsKeyword(args[i-1], setting) })
	}
	return false
}

// secretSettings are the settings of Redis whose values its slow log and MONITOR don't show.
var secretSettings = [...]string{"masteruser", "masterauth", "requirepass", "tls-key-file-pass", "tls-client-key-file-pass"}

// DisplayLimits limits how much of a command is shown to other clients: the number of arguments, and the bytes of each.
type DisplayLimits struct{ Count, Bytes int }

// DisplayArgs yields a command's arguments for display. Secrets are redacted, and long arguments are truncated as in Redis' slow
// log. Each slice is valid until the next slice is yielded. name is the command's name in lower case, with its
// subcommand if it has one, as in "config|set".
func (l DisplayLimits) DisplayArgs(name string, args [][]byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		shown := len(args)
		if shown > l.Count {
			shown = l.Count - 1
		}
		for i, a := range args[:shown] {
			switch {
			case secretAt(name, args, i):
				a = []byte(redactedWord)
			case len(a) > l.Bytes:
				a = append(append(make([]byte, 0, l.Bytes+40), a[:l.Bytes]...), "... ("+strconv.Itoa(len(a)-l.Bytes)+" more bytes)"...)
			}
			if !yield(a) {
				return
			}
		}
		if shown < len(args) {
			yield([]byte("... (" + strconv.Itoa(len(args)-shown) + " more arguments)"))
		}
	}
}
