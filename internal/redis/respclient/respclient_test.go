package respclient

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
)

var testLimits = Limits{BulkBytes: 2 * readStep, Items: 4, Depth: 2}

// read renders the first reply of wire, and returns how many bytes it took.
func read(wire string) (text string, size int, err error) {
	in := strings.NewReader(wire)
	r := bufio.NewReader(in)
	text, err = Read(r, testLimits, func(kind byte, text []byte, items []string) (string, error) {
		return fmt.Sprintf("%c(%s%s)", kind, text, strings.Join(items, " ")), nil
	})
	return text, len(wire) - in.Len() - r.Buffered(), err
}

var replies = map[string]string{
	"+OK\r\n": "+(OK)", "+\r\n": "+()", "-ERR x\r\n": "-(ERR x)", ":-1\r\n": ":(-1)", ",1.5\r\n": ",(1.5)", "#t\r\n": "#(t)",
	"(12\r\n": "((12)", "_\r\n": "_()", "$-1\r\n": "_()", "*-1\r\n": "_()", "$0\r\n\r\n": "$()", "$2\r\n\r\n\r\n": "$(\r\n)",
	"=5\r\ntxt:a\r\n": "=(txt:a)", "!1\r\nE\r\n": "!(E)", "*0\r\n": "*()", "~1\r\n:1\r\n": "~(:(1))", ">1\r\n+a\r\n": ">(+(a))",
	"%1\r\n+k\r\n*1\r\n$-1\r\n": "%(+(k) *(_()))", "*2\r\n|1\r\n+a\r\n+b\r\n:3\r\n:4\r\n": "*(:(3) :(4))",
}

func TestAppendCommand(t *testing.T) {
	const want = "x*3\r\n$3\r\nSET\r\n$0\r\n\r\n$4\r\né\r\n\r\n"
	if got := string(AppendCommand([]byte("x"), "SET", "", "é\r\n")); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRead(t *testing.T) {
	for wire, want := range replies {
		if got, size, err := read(wire + "+next\r\n"); got != want || size != len(wire) || err != nil {
			t.Errorf("%q: %q from %d bytes, %v; want %q", wire, got, size, err, want)
		}
	}
}

func TestReadLongValues(t *testing.T) {
	bulk, line := strings.Repeat("b", readStep+7), strings.Repeat("l", LineBytesMax-3)
	got, _, err := read(fmt.Sprintf("*2\r\n$%d\r\n%s\r\n+%s\r\n", len(bulk), bulk, line))
	if err != nil || got != "*($("+bulk+") +("+line+"))" {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func TestBadReplies(t *testing.T) {
	malformed := []string{"?\r\n", "\r\n", "\n", "+OK\n", "$\r\n", "$x\r\n", "$-2\r\n", "*-2\r\n", "*99999999999999999999\r\n", "*5\r\n", "%3\r\n", "$9999999\r\n"}
	for _, wire := range malformed {
		if n := Length([]byte(wire), testLimits.Items); n != -1 {
			t.Errorf("Length(%q) = %d, want -1", wire, n)
		}
	}
	for _, wire := range append(malformed, "$1\r\nab\r\n", "*1\r\n*1\r\n*1\r\n:1\r\n", "+"+strings.Repeat("a", LineBytesMax)+"\r\n") {
		if _, _, err := read(wire); !errors.Is(err, ErrProtocol) {
			t.Errorf("%.30q: %v, want ErrProtocol", wire, err)
		}
	}
	for wire, want := range map[string]error{"": io.EOF, "$5\r\nab": io.ErrUnexpectedEOF, "*2\r\n:1\r\n": io.ErrUnexpectedEOF} {
		if _, _, err := read(wire); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", wire, err, want)
		}
	}
}

// FuzzLength checks that Length agrees with Read, and that no prefix of a reply passes for a whole one.
func FuzzLength(f *testing.F) {
	for wire := range replies {
		f.Add(wire)
	}
	f.Fuzz(func(t *testing.T, wire string) {
		b := []byte(wire)
		n := Length(b, math.MaxInt)
		if _, size, err := read(wire); n > len(b) || n < -1 || err == nil && n != size {
			t.Fatalf("%q: Length = %d; Read took %d bytes, %v", b, n, size, err)
		}
		if n > 0 && Length(b[:n], math.MaxInt) != n {
			t.Fatalf("%q: the length %d depends on the bytes after the reply", b, n)
		}
		for i := range n {
			if m := Length(b[:i], math.MaxInt); m != 0 {
				t.Fatalf("%q: Length = %d, but %d for the first %d bytes", b, n, m, i)
			}
		}
	})
}
