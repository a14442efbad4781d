package datatype

const (
	// lcsCellsMax bounds the product of the two lengths, and so the running time. It matches the limit that
	// proto-max-bulk-len puts on Redis' table.
	lcsCellsMax = MaxStringBytes / 4
	// lcsTableMax bounds the table, in cells of 4 bytes. LCSLen needs no table.
	lcsTableMax = 16 << 20
)

// LCS is the dynamic-programming table of two strings: the length of the longest common subsequence for each pair of
// non-empty prefixes.
type LCS struct {
	a, b  []byte
	table []uint32
}

// LCSFits reports whether strings of lengths a and b are short enough for LCSLen if length is set, and otherwise for
// LCS.
func LCSFits(a, b int64, length bool) bool {
	if length {
		return a*b <= lcsCellsMax
	}
	return a*b <= lcsTableMax
}

// LCSLen returns the length of the longest common subsequence, in O(len(a)*len(b)) time.
func LCSLen(a, b []byte) int {
	if len(a) < len(b) { // the row is as long as the shorter one
		a, b = b, a
	}
	if len(b) == 0 {
		return 0
	}
	row := make([]uint32, len(b))
	for i := range a {
		lcsRow(a[i], b, row, row)
	}
	return int(row[len(b)-1])
}

// lcsRow computes the table row for byte c from the row above. The two rows may be the same slice.
func lcsRow(c byte, b []byte, above, row []uint32) {
	left, corner := uint32(0), uint32(0)
	for j, up := range above {
		if c == b[j] {
			left = corner + 1
		} else {
			left = max(up, left)
		}
		row[j], corner = left, up
	}
}

// LCS fills the table.
func (s Space) LCS(a, b []byte) *LCS {
	cells := len(a) * len(b)
	if cells == 0 {
		return &LCS{a: a, b: b}
	}
	s.Tx.ChargeBuffer(4 * (cells + len(b)))
	l := &LCS{a, b, make([]uint32, cells)}
	above := make([]uint32, len(b))
	for i := range a {
		row := l.table[i*len(b) : (i+1)*len(b)]
		lcsRow(a[i], b, above, row)
		above = row
	}
	return l
}

// at returns the length for the first i and j bytes.
func (l *LCS) at(i, j int) uint32 {
	if i == 0 || j == 0 {
		return 0
	}
	return l.table[(i-1)*len(l.b)+j-1]
}

// Len is the subsequence's length.
func (l *LCS) Len() int { return int(l.at(len(l.a), len(l.b))) }

// Match is a part of the subsequence that is contiguous in both strings: its offset in each, and its length.
type Match struct{ A, B, Length int }

// Backtrack returns the subsequence, and its contiguous matches from last to first.
func (l *LCS) Backtrack() (text []byte, matches []Match) {
	text = make([]byte, l.Len())
	at := len(text)
	for i, j := len(l.a), len(l.b); i > 0 && j > 0; {
		switch {
		case l.a[i-1] == l.b[j-1]:
			at--
			text[at] = l.a[i-1]
			i, j = i-1, j-1
			if n := len(matches); n > 0 && matches[n-1].A == i+1 && matches[n-1].B == j+1 {
				matches[n-1] = Match{i, j, matches[n-1].Length + 1}
			} else {
				matches = append(matches, Match{i, j, 1})
			}
		case l.at(i-1, j) > l.at(i, j-1):
			i--
		default:
			j--
		}
	}
	return text, matches
}
