package clitoken

import (
	"fmt"
	"hash/crc32"
	"strings"
	"time"
)

// An export keeps its state in its target, so the cluster wouldn't notice that it has stopped. The export therefore creates a watch
// token in its namespace, and revokes that token when it ends on purpose. The token allows no command, never expires, and names the
// target in its label. The export uses it whenever it has advanced. Data nodes report the last use of every token anyway, so a watch
// token that isn't in use stands for a stalled export.
//
// The record is in the metadata, and so outlasts restarts, failovers and moves, while the signs of progress cost no Raft entry. Revoking
// the token gives the export up.

// WatchRules are the rules of a watch token.
const WatchRules = "-@all"

// WatchUseEvery is how often an export that advances uses its watch token.
const WatchUseEvery = 2 * time.Second

const (
	watchLabelPrefix = "atoll export to "
	// targetBytesMax keeps a label within its bound of 128 bytes.
	targetBytesMax = 128 - len(watchLabelPrefix)
)

// WatchLabel returns the label of the watch token for a target. A long name is cut, and gets a checksum that tells it from similar ones.
func WatchLabel(target string) string {
	if len(target) <= targetBytesMax {
		return watchLabelPrefix + target
	}
	suffix := fmt.Sprintf("... (%08x)", crc32.ChecksumIEEE([]byte(target)))
	return watchLabelPrefix + strings.ToValidUTF8(target[:targetBytesMax-len(suffix)], "") + suffix
}

// IsWatch reports whether a token with this label and these rules is a watch token.
func IsWatch(label, rules string) bool {
	return rules == WatchRules && strings.HasPrefix(label, watchLabelPrefix)
}

// WatchTarget returns the name of the target in a watch token's label.
func WatchTarget(label string) string { return strings.TrimPrefix(label, watchLabelPrefix) }
