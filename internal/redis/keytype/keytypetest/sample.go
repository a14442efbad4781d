// Package keytypetest has a sample of each data type, for the tests that walk the table of types.
//
// A sample is the file samples/NAME.txt, where NAME is the type's name in the admin API. Each line is a word that gives
// its purpose, followed by a command:
//
//	small  creates a value that fits into its key row, if the type allows that
//	large  follows the small commands, and makes the value so large that it has sub rows
//	read   returns the value, or a part of it, in the same form for equal values
//
// In a command, $KEY stands for the key and $MIB for a MiB of letters. A line with $N is repeated for the numbers from
// 1 to 300.
package keytypetest

import (
	"embed"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/redis/keytype"
)

//go:embed samples/*.txt
var files embed.FS

const repeats = 300

// Sample is a value at one key.
type Sample struct {
	Type  keytype.Type
	Key   string
	Large bool

	text string // The content of the sample's file.
}

// Samples returns a small and a large value of every type. It fails the test if a type has no complete sample.
func Samples(tb testing.TB) (list []Sample) {
	tb.Helper()
	for t, info := range keytype.All() {
		name := "samples/" + info.APIName + ".txt"
		text, _ := files.ReadFile(name) // A missing file has no lines, which is reported below.
		for _, purpose := range []string{"small", "large", "read"} {
			if !strings.Contains("\n"+string(text), "\n"+purpose+" ") {
				tb.Fatalf("the type %s needs a line that begins with %q in internal/redis/keytype/keytypetest/%s", info.Name, purpose, name)
			}
		}
		list = append(list, Sample{t, info.APIName + ":small", false, string(text)}, Sample{t, info.APIName + ":large", true, string(text)})
	}
	return list
}

// WriteCommands returns the commands that create the value at key.
func (s Sample) WriteCommands(key string) [][]string {
	commands := s.commands("small", key)
	if s.Large {
		commands = append(commands, s.commands("large", key)...)
	}
	return commands
}

// ReadCommands returns the commands that read the value at key.
func (s Sample) ReadCommands(key string) [][]string { return s.commands("read", key) }

func (s Sample) commands(purpose, key string) (commands [][]string) {
	for line := range strings.Lines(s.text) {
		command, ok := strings.CutPrefix(line, purpose+" ")
		if !ok {
			continue
		}
		command = strings.ReplaceAll(command, "$KEY", key)
		if strings.Contains(command, "$MIB") {
			command = strings.ReplaceAll(command, "$MIB", strings.Repeat("abcdefgh", 1<<17))
		}
		for n := 1; n == 1 || n <= repeats && strings.Contains(command, "$N"); n++ {
			commands = append(commands, strings.Fields(strings.ReplaceAll(command, "$N", strconv.Itoa(n))))
		}
	}
	return commands
}
