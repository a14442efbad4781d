package importer

import (
	"crypto/sha1"
	"encoding/hex"
	"strings"
)

// scripts mirrors the source's script cache. Redis before 7 logs and replicates EVALSHA for a script that it has sent before, while the node's cache is lost
// with a restart or a failover. So the node gets EVAL with the script's text.
type scripts struct {
	bySHA map[string][]byte
	bytes int
}

// scriptsBytesMax bounds the cache. Beyond it the cache starts over, and EVALSHA of an earlier script is left to the node.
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

// resolve learns the script of SCRIPT LOAD or EVAL, and returns the command with EVAL in place of EVALSHA.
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
