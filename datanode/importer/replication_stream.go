package importer

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// stream reads the commands that a source sends to its replicas, and counts their bytes.
type stream struct {
	in *bufio.Reader
	at streamPosition
	// words holds the last command that was read. It is valid until the next read.
	words [][]byte
	text  []byte
	ends  []int
}

// The limits on the number and size of a command's arguments in the stream.
const (
	streamWordsMax = 1 << 24
	streamWordMax  = 1 << 30
)

// read returns the next command, and advances s.at past it.
func (s *stream) read() ([][]byte, error) {
	n, err := s.readHeader('*', streamWordsMax)
	if err != nil {
		return nil, err
	}
	s.text, s.ends = s.text[:0], s.ends[:0]
	if cap(s.text) > 1<<20 {
		s.text = nil
	}
	for range n {
		size, err := s.readHeader('$', streamWordMax)
		if err != nil {
			return nil, err
		}
		if err := s.readArgument(size); err != nil {
			return nil, err
		}
	}
	s.words = s.words[:0]
	from := 0
	for _, end := range s.ends {
		s.words = append(s.words, s.text[from:end:end])
		from = end
	}
	return s.words, nil
}

func (s *stream) readHeader(kind byte, most int) (int, error) {
	for {
		line, err := s.in.ReadSlice('\n')
		if s.at.offset += int64(len(line)); err != nil {
			return 0, err
		}
		line = bytes.TrimRight(line, "\r\n")
		if len(line) == 0 && kind == '*' { // A keepalive.
			continue
		}
		if len(line) > 0 && line[0] == kind {
			if n, err := strconv.Atoi(string(line[1:])); err == nil && n >= 0 && n <= most {
				return n, nil
			}
		}
		return 0, fmt.Errorf("%w: at offset %d: %.100q", errStream, s.at.offset, line)
	}
}

// readArgument reads an argument. It allocates in steps, because the announced size can't be trusted.
func (s *stream) readArgument(size int) error {
	const step = 1 << 20
	for left := size; left > 0; {
		now := min(left, step)
		from := len(s.text)
		s.text = append(s.text, make([]byte, now)...)
		n, err := io.ReadFull(s.in, s.text[from:])
		if s.at.offset += int64(n); err != nil {
			return err
		}
		left -= now
	}
	n, err := s.in.Discard(2)
	s.at.offset += int64(n)
	s.ends = append(s.ends, len(s.text))
	return err
}

// named reports whether word equals name, ignoring case.
func named(word []byte, name string) bool {
	return len(word) == len(name) && strings.EqualFold(string(word), name)
}
