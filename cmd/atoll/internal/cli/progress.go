package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"golang.org/x/term"
)

// Progress is the state of a long-running command. Done and Total have the same, arbitrary unit. A Total of 0 means
// unknown.
type Progress struct {
	Text        string
	Done, Total int64
}

const (
	progressRedraw = 250 * time.Millisecond
	progressLog    = 5 * time.Second
)

// ShowProgress displays a progress line with the percentage and the time left, until stop is called. It prints nothing
// unless stderr is a terminal. read is called from another goroutine.
func (p *Program) ShowProgress(ctx context.Context, read func() Progress) (stop func()) {
	if p.screen == nil {
		return func() {}
	}
	var e estimate
	halt := retry.Every(ctx, progressRedraw, func() { p.screen.draw(e.progressLine(read(), time.Now())) })
	return func() {
		halt()
		p.screen.draw("")
	}
}

// LogProgress is like ShowProgress, but also works without a terminal: it then prints a line of progress every few
// seconds.
func (p *Program) LogProgress(ctx context.Context, read func() Progress) (stop func()) {
	if p.screen != nil {
		return p.ShowProgress(ctx, read)
	}
	return retry.Every(ctx, progressLog, func() {
		if text := read().Text; text != "" {
			fmt.Fprintln(p.Stderr, text)
		}
	})
}

// estimate computes the time left from the mean rate of the current phase. A new phase begins when Progress.Total
// becomes known, or when Progress.Done decreases.
type estimate struct {
	since       time.Time // zero: no phase has begun
	first, last int64
}

func (e *estimate) progressLine(p Progress, now time.Time) string {
	if p.Total <= 0 {
		e.since = time.Time{}
		return p.Text
	}
	done := min(max(p.Done, 0), p.Total)
	if e.since.IsZero() || done < e.last {
		e.since, e.first = now, done
	}
	e.last = done
	line := fmt.Sprintf("%d%%", int(100*float64(done)/float64(p.Total)))
	if elapsed := now.Sub(e.since); elapsed >= time.Second && done > e.first {
		seconds := elapsed.Seconds() * float64(p.Total-done) / float64(done-e.first)
		line += fmt.Sprintf(", %s left", time.Duration(min(seconds+0.5, 1e9))*time.Second)
	}
	return line + "  " + p.Text
}

// screen is stderr on a terminal. It erases the progress line before anything else is written, so that the two don't mix.
type screen struct {
	mu    sync.Mutex
	file  *os.File
	drawn bool
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

func (s *screen) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.erase()
	return s.file.Write(b)
}

// draw replaces the progress line. It is cut to the terminal's width, since a line that wraps can't be erased.
func (s *screen) draw(line string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.erase()
	runes := []rune(Escape(line))
	if width, _, err := term.GetSize(int(s.file.Fd())); err == nil && width > 1 {
		runes = runes[:min(len(runes), width-1)]
	}
	fmt.Fprint(s.file, string(runes))
	s.drawn = len(runes) > 0
}

func (s *screen) erase() {
	if s.drawn {
		fmt.Fprint(s.file, "\r\x1b[K")
		s.drawn = false
	}
}

// Interactive reports whether stderr is a terminal.
func (p *Program) Interactive() bool { return p.screen != nil }
