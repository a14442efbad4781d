package command

import "github.com/atolldb/atoll/datanode/command/internal/wire"

// is reports whether b equals word, ignoring case.
func is(b []byte, word string) bool {
	return wire.IsKeyword(b, word)
}

// printable returns at most n bytes of b.
func printable(b []byte, n int) string { return wire.Printable(b, n) }

// argumentsSize returns the total size of args, plus overhead bytes for each argument.
func argumentsSize(args [][]byte, overhead int) (n int) {
	for _, a := range args {
		n += len(a) + overhead
	}
	return n
}

// words builds the argument list of a command.
func words(name string, args ...[]byte) [][]byte { return append([][]byte{[]byte(name)}, args...) }
