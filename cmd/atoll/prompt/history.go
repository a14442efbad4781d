package prompt

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/atolldb/atoll/rpc/atomicfile"
)

// historyMax bounds the lines that are kept, in memory and in the file.
const historyMax = 1000

// history is the prompt's line history, oldest first, backed by a file. Lines that may contain secrets are not
// recorded.
type history struct {
	path  string // Empty if the history is not saved.
	lines []string
	err   error // The error from reading the file, which save returns.
}

// openHistory loads a history file. A missing file gives an empty history.
func openHistory(path string) *history {
	h := &history{path: path}
	if path == "" {
		return h
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return h
	}
	if err != nil {
		h.err = err
		return h
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		h.remember(lines.Text())
	}
	h.err = lines.Err()
	return h
}

func (h *history) remember(line string) {
	h.lines = append(h.lines, line)
	if len(h.lines) > historyMax {
		h.lines = h.lines[len(h.lines)-historyMax:]
	}
}

// Add implements term.History.
func (h *history) Add(line string) {
	if strings.TrimSpace(line) == "" || secret(line) || len(h.lines) > 0 && h.lines[len(h.lines)-1] == line {
		return
	}
	h.remember(line)
}

// Len implements term.History.
func (h *history) Len() int { return len(h.lines) }

// At implements term.History: 0 is the newest.
func (h *history) At(i int) string { return h.lines[len(h.lines)-1-i] }

// save writes the history to its file, which only the owner can read.
func (h *history) save() error {
	if h.path == "" || h.err != nil {
		return h.err
	}
	if err := atomicfile.Write(h.path, []byte(strings.Join(h.lines, "\n")+"\n")); err != nil {
		return fmt.Errorf("save the history: %w", err)
	}
	return nil
}

// secret reports whether a line may hold a token.
func secret(line string) bool {
	words := strings.Fields(strings.ToLower(strings.NewReplacer(`"`, "", `'`, "").Replace(line)))
	if len(words) == 0 {
		return false
	}
	switch words[0] {
	case "auth", "hello", "namespace", "acl", "config", "migrate", "movex":
		return len(words) > 1
	}
	return false
}
