// Package exportwatch describes the tokens by which a cluster knows of its live exports.
//
// An export keeps its state in its target, so the cluster wouldn't notice that it has stopped. The export therefore creates a watch
// token in its namespace, and revokes that token when it ends on purpose. The token allows no command, never expires, and names the
// target in its label. The export uses it whenever it has advanced. Data nodes report the last use of every token anyway, so a watch
// token that isn't in use stands for a stalled export.
//
// The record is in the metadata, and so outlasts restarts, failovers and moves, while the signs of progress cost no Raft entry. Revoking
// the token gives the export up.
package exportwatch

import (
	"fmt"
	"hash/crc32"
	"strings"
	"time"
)

// Rules are the rules of a watch token.
const Rules = "-@all"

// UseEvery is how often an export that advances uses its watch token.
const UseEvery = 2 * time.Second

const (
	labelPrefix = "atoll export to "
	// targetBytesMax keeps a label within its bound of 128 bytes.
	targetBytesMax = 128 - len(labelPrefix)
)

// Label returns the label of the watch token for a target. A long name is cut, and gets a checksum that tells it from similar ones.
func Label(target string) string {
	if len(target) <= targetBytesMax {
		return labelPrefix + target
	}
	suffix := fmt.Sprintf("... (%08x)", crc32.ChecksumIEEE([]byte(target)))
	return labelPrefix + strings.ToValidUTF8(target[:targetBytesMax-len(suffix)], "") + suffix
}

// Is reports whether a token with this label and these rules is a watch token.
func Is(label, rules string) bool { return rules == Rules && strings.HasPrefix(label, labelPrefix) }

// Target returns the name of the target in a watch token's label.
func Target(label string) string { return strings.TrimPrefix(label, labelPrefix) }
