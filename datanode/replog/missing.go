package replog

import (
	"errors"
	"fmt"
	"io/fs"
)

// Missing returns an error if the newest segment is no longer in the log's directory, though the log has it open.
func (l *Log) Missing() error {
	newest := func() *segment {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.segs[len(l.segs)-1]
	}
	for {
		s := newest()
		if _, err := l.opts.FS.Stat(s.path); !errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if newest() == s { // Otherwise a truncation has replaced it.
			return fmt.Errorf("%s was removed", s.path)
		}
	}
}
