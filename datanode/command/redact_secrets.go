package command

import (
	"slices"
	"strconv"

	"github.com/atolldb/atoll/internal/secrettext"
)

// redactedWord replaces a secret in the slow log and in MONITOR, as in Redis.
const redactedWord = "(redacted)"

// secretAt reports whether argument i of a command must be hidden from other clients, because it is a token or the user
// name that accompanies a token.
func secretAt(cmd *command, args [][]byte, i int) bool {
	switch cmd.full {
	case "auth":
		return i > 0
	case "hello":
		return i > 1 && is(args[i-1], "auth") || i > 2 && is(args[i-2], "auth") // Even if the client omitted the version.
	case "namespace|add", "namespace|set", "namespace|del", "namespace|get": // A token may have been typed in place of the name.
		return i > 2 || secrettext.Contains(string(args[i]))
	case "acl|setuser":
		return i > 2
	case "config|set": // Atoll refuses these settings, but the attempt still contains a secret.
		return i > 2 && slices.ContainsFunc(secretSettings[:], func(name string) bool { return is(args[i-1], name) })
	}
	return false
}

// secretSettings are the settings of Redis whose values its slow log and MONITOR don't show.
var secretSettings = [...]string{"masteruser", "masterauth", "requirepass", "tls-key-file-pass", "tls-client-key-file-pass"}

// shownArgs limits how much of a command is shown to other clients: the number of arguments, and the bytes of each.
type shownArgs struct{ count, bytes int }

// of yields a command's arguments for display. Secrets are redacted, and long arguments are truncated as in Redis' slow
// log. Each slice is valid until the next slice is yielded.
func (m shownArgs) of(cmd *command, args [][]byte) func(yield func([]byte) bool) {
	return func(yield func([]byte) bool) {
		shown := len(args)
		if shown > m.count {
			shown = m.count - 1
		}
		for i, a := range args[:shown] {
			switch {
			case secretAt(cmd, args, i):
				a = []byte(redactedWord)
			case len(a) > m.bytes:
				a = append(append(make([]byte, 0, m.bytes+40), a[:m.bytes]...), "... ("+strconv.Itoa(len(a)-m.bytes)+" more bytes)"...)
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
