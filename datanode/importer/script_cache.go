package importer

import (
	"crypto/sha1"
	"encoding/hex"
	"strings"
)

// scripts mirrors the source's script cache, so that EVALSHA can be rewritten as EVAL. Redis before 7 logs and
// replicates EVALSHA for a script that it has sent before. The Atoll node may not know that script, since its own cache
// is lost in a restart or a failover.
type scripts struct {
	bySHA map[string][]byte
	bytes int
}

// scriptsBytesMax limits the size of the script cache. A full cache is cleared, and EVALSHA of a forgotten script is
// then passed to the node unchanged.
const scriptsBytesMax = 256 << 20

func (s *scripts) add(text []byte) {
	const entryOverhead = 128
	sum := sha1.Sum(text)
	sha := hex.EncodeToString(sum[:])
	if _, known := s.bySHA[sha]; known {
		return
	}
	if s.bySHA == nil || s.bytes > scriptsBytesMax {
		s.bySHA, s.bytes = make(map[string][]byte), 0
	}
	s.bySHA[sha] = append([]byte(nil), text...)
	s.bytes += len(text) + entryOverhead
}

// resolve rewrites EVALSHA as EVAL if the script is cached. It also caches the scripts that it sees in SCRIPT LOAD and
// EVAL.
func (s *scripts) resolve(name string, words [][]byte) [][]byte {
	switch {
	case name == "SCRIPT" && len(words) == 3 && named(words[1], "LOAD"):
		s.add(words[2])
	case name == "EVAL" && len(words) > 1:
		s.add(words[1])
	case name == "EVALSHA" && len(words) > 1:
		if text, known := s.bySHA[strings.ToLower(string(words[1]))]; known {
			return append([][]byte{[]byte("EVAL"), text}, words[2:]...)
		}
	}
	return words
}
