package importer

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// position is the progress of an import. The node stores it with each batch, as up to three lines:
//
//   - The counters and the report: "#NOTES,PIECES,OF,FENCE OUTCOME,COUNT,KIND,NAME,... ...", with texts escaped as in a
//     URL's query. Earlier releases don't write this line.
//   - The mark, an opaque string from which the source can resume.
//   - The number of units (values or transactions) imported since the mark, unless it is 0.
//
// The report line comes first so that an earlier release finds no valid mark and starts over, instead of misreading the
// number of units.
type position struct {
	fence  string // A random fencing token of the importer that wrote the position.
	mark   string
	units  int // The number of values and transactions imported since the mark.
	notes  int // The number of items added to the report since the mark.
	pieces int // The number of pieces already sent of the next value or transaction, if it is too large for one batch.
	of     int // The number of commands in the transaction that is sent in pieces.
	report Report
}

// positionMax is the most bytes that a node stores for a position.
const positionMax = 1024

// String encodes the position. If the result would exceed positionMax, the report is shortened: first its example names
// are dropped, and then its last notes are merged. The total counts stay exact.
func (p position) String() string {
	text := p.mark
	if p.units > 0 {
		text += "\n" + strconv.Itoa(p.units)
	}
	if len(p.report) == 0 && p.pieces == 0 && p.fence == "" {
		return text
	}
	for names, kinds := noteNamesMax, len(p.report); ; {
		line := p.encodeFirstLine(names, kinds)
		switch {
		case len(line)+len(text) <= positionMax || kinds == 0:
			return line + text
		case names > 0:
			names--
		default:
			kinds--
		}
	}
}

// encodeFirstLine encodes the first line of a position. kinds limits the number of report notes, and names the number of
// example names in each. The remaining notes are merged under the kind "other".
func (p position) encodeFirstLine(names, kinds int) string {
	report := p.report[:kinds]
	for _, n := range p.report[kinds:] {
		report = report.withNote(Note{Outcome: n.Outcome, Kind: otherKinds, Count: n.Count})
	}
	var b strings.Builder
	fmt.Fprintf(&b, "#%d,%d,%d,%s", p.notes, p.pieces, p.of, p.fence)
	for _, n := range report {
		fmt.Fprintf(&b, " %d,%d,%s", n.Outcome, n.Count, url.QueryEscape(n.Kind))
		for _, name := range n.Names[:min(names, len(n.Names))] {
			b.WriteString("," + url.QueryEscape(name))
		}
	}
	return b.String() + "\n"
}

func parsePosition(position string) (p position) {
	if line, rest, ok := strings.Cut(position, "\n"); ok && strings.HasPrefix(line, "#") {
		words := strings.Split(line[1:], " ")
		position = rest
		_, _ = fmt.Sscanf(words[0], "%d,%d,%d,%s", &p.notes, &p.pieces, &p.of, &p.fence)
		for _, word := range words[1:] {
			p.report = p.report.withNote(parseNote(word))
		}
	}
	mark, units, _ := strings.Cut(position, "\n")
	p.mark = mark
	p.units, _ = strconv.Atoi(units)
	return p
}

func parseNote(word string) Note {
	fields := strings.Split(word, ",")
	if len(fields) < 3 {
		return Note{Outcome: LeftOut, Kind: otherKinds, Count: 1}
	}
	for i := range fields {
		fields[i], _ = url.QueryUnescape(fields[i])
	}
	outcome, _ := strconv.Atoi(fields[0])
	count, _ := strconv.ParseInt(fields[1], 10, 64)
	return Note{Outcome: Outcome(outcome), Count: count, Kind: fields[2], Names: fields[3:]}
}

// MarkOf extracts the mark (the string from which the source can resume) from a position as IMPORT STATE returns it.
func MarkOf(position string) string { return parsePosition(position).mark }

// StoredPosition returns what IMPORT STATE should show in the first shard after Open or Flush.
func (t *Target) StoredPosition() string { return t.firstWriter().stored }

// Positions returns the positions of a shard's unfinished imports, by their names.
func Positions(ctx context.Context, conn *Conn) (map[string]string, error) {
	reply, err := conn.Do(ctx, "IMPORT", "STATE")
	if err != nil {
		return nil, err
	}
	rows, ok := reply.([]any)
	if !ok {
		return nil, fmt.Errorf("unexpected reply %v", reply)
	}
	positions := map[string]string{}
	for _, row := range rows {
		fields, _ := row.([]any) // The import's name, its position, and whether it keeps the namespace read-only.
		if len(fields) < 2 {
			return nil, fmt.Errorf("unexpected reply %v", reply)
		}
		positions[fmt.Sprintf("%s", fields[0])] = fmt.Sprintf("%s", fields[1])
	}
	return positions, nil
}
