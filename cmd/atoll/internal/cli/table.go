package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/atolldb/atoll/internal/base/units"
)

// Table is command output in aligned columns.
type Table struct {
	Header   []string
	Rows     [][]string        // The cells as they are printed to a pipe.
	terminal map[[2]int]string // The cells that are printed differently on a terminal, by row and column.
	// TerminalColumns is the number of columns, at the end, that only a terminal shows. Scripts parse the piped table,
	// so a released table gains no columns there.
	TerminalColumns int
	// TerminalHeaders maps a released header, which a pipe keeps, to the clearer one that a terminal shows.
	TerminalHeaders map[string]string
}

// Cell is a table cell, with one text for a pipe and one for a terminal. Scripts parse the piped text, so it must stay
// stable. The terminal text has units and time zones.
type Cell struct{ Piped, Terminal string }

// ByteSize is a number of bytes. A table prints it with a unit on a terminal, and as plain digits to a pipe.
type ByteSize uint64

// String rounds the size, and adds its unit.
func (n ByteSize) String() string { return units.RoundSize(uint64(n)) }

// CellOf formats a value for a table.
func CellOf(v any) Cell {
	var text string
	switch v := v.(type) {
	case Cell:
		return v
	case ByteSize:
		return Cell{Piped: strconv.FormatUint(uint64(v), 10), Terminal: v.String()}
	case time.Time:
		text = v.UTC().Format(time.DateTime)
		return Cell{Piped: text, Terminal: text + " UTC"}
	case []string:
		text = strings.Join(v, ",")
	default:
		text = fmt.Sprint(v)
	}
	return Cell{Piped: text, Terminal: text}
}

// JoinCells concatenates values into one cell, such as JoinCells(ByteSize(used), " of ", ByteSize(limit)).
func JoinCells(values ...any) Cell {
	var all Cell
	for _, v := range values {
		c := CellOf(v)
		all.Piped += c.Piped
		all.Terminal += c.Terminal
	}
	return all
}

// Row returns a table with a single row.
func Row(header []string, values ...any) *Table {
	t := &Table{Header: header}
	t.Add(values...)
	return t
}

// Add appends a row. Values are formatted by CellOf and escaped, and an empty cell is printed as "-".
func (t *Table) Add(values ...any) {
	row := make([]string, len(values))
	for i, v := range values {
		c := CellOf(v)
		row[i] = cmp.Or(Escape(c.Piped), "-")
		if c.Terminal == c.Piped {
			continue
		}
		if t.terminal == nil {
			t.terminal = map[[2]int]string{}
		}
		t.terminal[[2]int{len(t.Rows), i}] = cmp.Or(Escape(c.Terminal), "-")
	}
	t.Rows = append(t.Rows, row)
}

// write prints the table in the form for a terminal or for a pipe.
func (t *Table) write(to io.Writer, terminal bool) error {
	w := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	hidden := t.TerminalColumns
	if terminal {
		hidden = 0
	}
	line := func(cells []string) { fmt.Fprintln(w, strings.Join(cells[:len(cells)-hidden], "\t")) }
	header := slices.Clone(t.Header)
	for i, name := range header {
		if clearer, ok := t.TerminalHeaders[name]; ok && terminal {
			header[i] = clearer
		}
	}
	line(header)
	for r, row := range t.Rows {
		row = slices.Clone(row)
		for i := range row {
			if text, ok := t.terminal[[2]int{r, i}]; ok && terminal {
				row[i] = text
			}
		}
		line(row)
	}
	return w.Flush()
}
