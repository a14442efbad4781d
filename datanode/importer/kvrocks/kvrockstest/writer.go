package kvrockstest

import (
	"bufio"
	"fmt"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/internal/redis/respclient"
)

// writer writes RESP2 replies. Write errors are reported by the next Flush.
type writer struct{ *bufio.Writer }

func (w *writer) line(kind byte, rest string) { _, _ = fmt.Fprintf(w, "%c%s\r\n", kind, rest) }

func (w *writer) simple(s string)      { w.line('+', s) }
func (w *writer) fail(s string)        { w.line('-', s) }
func (w *writer) integer(n int64)      { w.line(':', strconv.FormatInt(n, 10)) }
func (w *writer) unsigned(n uint64)    { w.line(':', u64(n)) }
func (w *writer) array(n int)          { w.line('*', strconv.Itoa(n)) }
func (w *writer) null()                { w.line('$', "-1") }
func (w *writer) bulkPair(a, b string) { w.bulk(a); w.bulk(b) }
func (w *writer) bulk(s string)        { w.line('$', strconv.Itoa(len(s))); _, _ = w.WriteString(s + "\r\n") }
func (w *writer) bulkArray(list ...string) {
	w.array(len(list))
	for _, s := range list {
		w.bulk(s)
	}
}

// readCommand reads an array of bulk strings.
func readCommand(r *bufio.Reader) ([]string, error) {
	limits := respclient.Limits{BulkBytes: 1 << 30, Items: 1 << 24, Depth: 1}
	return respclient.Read(r, limits, func(kind byte, text []byte, items [][]string) ([]string, error) {
		switch kind {
		case '$':
			return []string{string(text)}, nil
		case '*':
			return slices.Concat(items...), nil
		}
		return nil, fmt.Errorf("%c%s is no request", kind, text)
	})
}
