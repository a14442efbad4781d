package compaction

import "bytes"

const (
	// A gap follows at least runBytes of rows.
	runBytes = 1 << 20
	// The key after a gap differs from that run's common prefix before the prefix's last slackBytes.
	slackBytes = 2
)

// GapFinder finds the large gaps that follow dense runs of keys. If the keys increase over time, later flushes will fill that gap.
// An sstable that spans it would then join all of them into one compaction.
type GapFinder struct {
	first  []byte // Of the current run.
	bytes  int
	prefix []byte // Of the previous run.
}

// GapBefore takes the next row, and reports whether a gap precedes it.
func (g *GapFinder) GapBefore(key []byte, rowBytes int) bool {
	gap := !bytes.HasPrefix(key, g.prefix)
	if gap {
		g.prefix = nil
		g.bytes = 0
	}
	if g.bytes == 0 {
		g.first = bytes.Clone(key)
	}
	g.bytes += rowBytes
	if g.bytes >= runBytes {
		common := 0
		for common < min(len(key), len(g.first)) && key[common] == g.first[common] {
			common++
		}
		g.prefix = g.first[:max(common-slackBytes, 0)]
		g.bytes = 0
	}
	return gap
}
