package script

import (
	"bytes"
	"container/list"
	"crypto/sha1" //nolint:gosec // Redis names scripts so
	"encoding/hex"
	"errors"
	"strings"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/family"
)

// SHA is the SHA-1 of a script's text, by which clients call it.
type SHA [sha1.Size]byte

// Sum returns the SHA of a text.
func Sum(source []byte) SHA { return sha1.Sum(source) } //nolint:gosec // as above

// ParseSHA reads what a client names a script by; ok is false for what can't be one.
func ParseSHA(text []byte) (sha SHA, ok bool) {
	if len(text) != 2*len(sha) {
		return sha, false
	}
	_, err := hex.Decode(sha[:], text)
	return sha, err == nil
}

// String is what clients read.
func (s SHA) String() string { return hex.EncodeToString(s[:]) }

// Flags are what a script says of itself in its first line.
type Flags uint8

// The flags that change what a script may do. Others are known, and mean nothing here.
const (
	NoWrites Flags = 1 << iota
	Declared       // it has such a line: without NoWrites, it may write
)

// flagNames are all that the first line of a script, or a function, may name.
var flagNames = map[string]Flags{
	"no-writes": NoWrites, "allow-oom": 0, "allow-stale": 0, "no-cluster": 0, "allow-cross-slot-keys": 0,
}

// ParseFlag returns the flag of that name.
func ParseFlag(name string) (f Flags, ok bool) {
	f, ok = flagNames[name]
	return f, ok
}

// Script is what is known of a script, a function or a library. Any number of states run it at once.
type Script struct {
	SHA SHA
	// Source is the text of a script that Compile has returned. Text returns that of a cached script as well.
	Source string
	Flags  Flags
	// Function is the name of the function that the script is, in a Library; else the text is the script.
	Function string
	// Undeclared says that it has touched keys that were not declared, and Publishes that it has published.
	Undeclared, Publishes atomic.Bool
	alone                 atomic.Int32 // for so many calls

	library bool
	code    atomic.Pointer[Code] // nil while its cache doesn't have it
	element *list.Element        // in its cache's list of evictable scripts, and guarded by that cache's lock
}

// Text returns the script's source. ok is false if its cache has evicted it.
func (s *Script) Text() (text string, ok bool) {
	if code := s.code.Load(); code != nil {
		return code.source, true
	}
	return "", false
}

// aloneCalls is for how many calls a script runs alone after it was a burden to others.
const aloneCalls = 100

// SetAlone has the next calls run alone.
func (s *Script) SetAlone() { s.alone.Store(aloneCalls) }

// Alone reports whether the script had better run alone, and counts the call.
func (s *Script) Alone() bool {
	return s.alone.Load() > 0 && s.alone.Add(-1) >= 0
}

// name is what errors call the script.
func (s *Script) name() string {
	if s.Function != "" {
		return s.Function
	}
	return s.SHA.String()
}

// headerMax is how long the line "#!lua ..." of a script or a library may be, in bytes. Its words take many times its size.
const headerMax = 16 << 10

var errHeaderLong = family.Error("ERR the line that begins with #! may have 16384 bytes")

// header reads the line that a text may begin with, such as "#!lua flags=no-writes", and returns the offset of what is to be compiled. The line's end
// stays, so that errors count lines as the author does.
func (s *Script) header(source []byte) (body int, err error) {
	if !bytes.HasPrefix(source, []byte("#!")) {
		return 0, nil
	}
	end := bytes.IndexByte(source, '\n')
	if end < 0 {
		return 0, family.Error("ERR Invalid script shebang")
	}
	if end > headerMax {
		return 0, errHeaderLong
	}
	words, err := SplitWords(string(source[:end]))
	if err != nil || len(words) == 0 {
		return 0, family.Error("ERR Invalid engine in script shebang")
	}
	if words[0] != "#!lua" {
		return 0, family.Error("ERR Unexpected engine in script shebang: " + words[0])
	}
	s.Flags = Declared
	for _, word := range words[1:] {
		names, is := strings.CutPrefix(word, "flags=")
		if !is {
			return 0, family.Error("ERR Unknown lua shebang option: " + word)
		}
		if names == "" {
			continue
		}
		for name := range strings.SplitSeq(names, ",") {
			f, known := ParseFlag(name)
			if !known {
				return 0, family.Error("ERR Unexpected flag in script shebang: " + name)
			}
			s.Flags |= f
		}
	}
	return end, nil
}

var errQuotes = errors.New("unbalanced quotes")

// SplitWords cuts a line into words, which may stand in quotes, as redis-cli does with what is typed.
func SplitWords(line string) (words []string, err error) {
	for {
		line = strings.TrimLeft(line, " \t\r\n\v\f")
		if line == "" {
			return words, nil
		}
		var word strings.Builder
		for line != "" && !strings.ContainsRune(" \t\r\n\v\f", rune(line[0])) {
			if line[0] != '"' && line[0] != '\'' {
				word.WriteByte(line[0])
				line = line[1:]
				continue
			}
			if line, err = quoted(&word, line); err != nil {
				return nil, err
			}
		}
		words = append(words, word.String())
	}
}

// quoted takes a part in quotes from the begin of a line, which only a space may follow.
func quoted(word *strings.Builder, line string) (rest string, err error) {
	quote := line[0]
	for i := 1; i < len(line); i++ {
		switch c := line[i]; {
		case c == quote:
			if rest = line[i+1:]; rest != "" && !strings.ContainsRune(" \t\r\n\v\f", rune(rest[0])) {
				return "", errQuotes
			}
			return rest, nil
		case c == '\\' && i+1 < len(line):
			i++
			word.WriteByte(line[i])
		default:
			word.WriteByte(c)
		}
	}
	return "", errQuotes
}
