package kvrockstest

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
)

// writer writes RESP2 replies. Write errors are reported by the next Flush.
type writer struct{ *bufio.Writer }

func (w *writer) line(kind byte, rest string) { _, _ = fmt.Fprintf(w, "%c%s\r\n", kind, rest) }

func (w *writer) simple(s string)    { w.line('+', s) }
func (w *writer) fail(s string)      { w.line('-', s) }
func (w *writer) integer(n int64)    { w.line(':', strconv.FormatInt(n, 10)) }
func (w *writer) array(n int)        { w.line('*', strconv.Itoa(n)) }
func (w *writer) null()              { w.line('$', "-1") }
func (w *writer) bulks2(a, b string) { w.bulk(a); w.bulk(b) }
func (w *writer) bulk(s string)      { w.line('$', strconv.Itoa(len(s))); _, _ = w.WriteString(s + "\r\n") }
func (w *writer) bulks(list ...string) {
	w.array(len(list))
	for _, s := range list {
		w.bulk(s)
	}
}

// readCommand reads an array of bulk strings.
func readCommand(r *bufio.Reader) ([]string, error) {
	n, err := readNumber(r, '*')
	if err != nil {
		return nil, err
	}
	args := make([]string, n)
	for i := range args {
		size, err := readNumber(r, '$')
		if err != nil {
			return nil, err
		}
		b := make([]byte, size+2)
		if _, err := io.ReadFull(r, b); err != nil {
			return nil, err
		}
		args[i] = string(b[:size])
	}
	return args, nil
}

func readNumber(r *bufio.Reader, kind byte) (int, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return 0, err
	}
	if len(line) < 4 || line[0] != kind {
		return 0, fmt.Errorf("%q is no request", line)
	}
	return strconv.Atoi(line[1 : len(line)-2])
}
