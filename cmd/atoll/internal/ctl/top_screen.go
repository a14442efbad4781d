package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	enterFullScreen = "\x1b[?1049h\x1b[?25l" // alternate screen, cursor hidden
	leaveFullScreen = "\x1b[?25h\x1b[?1049l"
	// topFixedLines counts the screen lines that don't scroll: the title, the column headers and the footer.
	topFixedLines = 3
)

// topSample is the result of one request.
type topSample struct {
	list []adminapi.Namespace
	sort string // The value of --sort.
	at   time.Time
	err  error
}

// topScreen is the full-screen display of "atoll top".
type topScreen struct {
	out    *os.File
	server string
	sample topSample // the last successful sample, with the error of any later request
	first  int       // index of the top row
}

// runTopScreen redraws the screen until q is pressed or ctx ends. It returns an error if the first request fails. Errors of
// later requests are only shown in the title, since operators need the display most during an outage.
func (a *adminCall) runTopScreen(ctx context.Context, out *os.File, interval time.Duration, fetch func(context.Context) topSample) error {
	s := &topScreen{out: out, server: adminapi.ShownAddr(a.Text("admin-addr")), sample: fetch(ctx)}
	if s.sample.err != nil {
		return s.sample.err
	}
	keys, samples, resized := make(chan string), make(chan topSample), make(chan os.Signal, 1)
	ctx, cancel := context.WithCancel(ctx)
	var workers sync.WaitGroup
	if in := a.Terminal(); in != nil {
		restore, err := rawMode(in)
		if err != nil {
			cancel()
			return fmt.Errorf("set up the terminal: %w", err)
		}
		defer restore()
		workers.Go(func() { readKeys(ctx, in, keys) })
	}
	stopFetching := retry.Every(ctx, interval, func() {
		select {
		case samples <- fetch(ctx):
		case <-ctx.Done():
		}
	})
	defer func() {
		cancel()
		stopFetching()
		workers.Wait()
	}()
	signal.Notify(resized, syscall.SIGWINCH)
	defer signal.Stop(resized)
	fmt.Fprint(out, enterFullScreen)
	defer fmt.Fprint(out, leaveFullScreen)
	for {
		if err := s.draw(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-resized:
		case sample := <-samples:
			if s.sample.err = sample.err; sample.err == nil {
				s.sample = sample
			}
		case pressed := <-keys:
			if strings.ContainsAny(pressed, "qQ\x03\x04") { // raw mode delivers Ctrl-C and Ctrl-D as keys
				return nil
			}
			s.scroll(pressed)
		}
	}
}

// readKeys sends what is typed until ctx ends. It polls, because a blocked read of a terminal can't be interrupted.
func readKeys(ctx context.Context, in *os.File, keys chan<- string) {
	const pollMs = 100
	buf, fds := make([]byte, 64), []unix.PollFd{{Fd: int32(in.Fd()), Events: unix.POLLIN}}
	for ctx.Err() == nil {
		if ready, err := unix.Poll(fds, pollMs); ready == 0 || errors.Is(err, unix.EINTR) {
			continue
		}
		n, err := in.Read(buf)
		if err != nil { // the terminal is gone
			n = copy(buf, "q")
		}
		select {
		case keys <- string(buf[:n]):
		case <-ctx.Done():
		}
	}
}

// terminalSize falls back to 80 by 24 for a terminal that doesn't report its size.
func terminalSize(f *os.File) (columns, lines int) {
	columns, lines, err := term.GetSize(int(f.Fd()))
	if err != nil || columns <= 0 || lines <= 0 {
		return 80, 24
	}
	return columns, lines
}

func (s *topScreen) scroll(pressed string) {
	_, lines := terminalSize(s.out)
	page := max(lines-topFixedLines, 1)
	for key, rows := range map[string]int{"j": 1, "\x1b[B": 1, "k": -1, "\x1b[A": -1, " ": page, "\x1b[6~": page, "b": -page, "\x1b[5~": -page} {
		s.first += rows * strings.Count(pressed, key)
	}
}

func (s *topScreen) draw() error {
	columns, height := terminalSize(s.out)
	total, page := len(s.sample.list), max(height-topFixedLines, 1)
	s.first = max(min(s.first, total-page), 0)
	end := min(s.first+page, total)

	title := s.sample.at.Format(time.TimeOnly) + "  " + s.server + "  " + topLegend
	if s.sample.err != nil {
		title = s.sample.at.Format(time.TimeOnly) + "  not updated: " + s.sample.err.Error()
	} else if textWidth(title) > columns {
		title = s.sample.at.Format(time.TimeOnly) + "  " + topLegend
	}
	footer := "q quits"
	if total > page {
		footer = fmt.Sprintf("q quits; arrows and space scroll; namespaces %d-%d of %d", s.first+1, end, total)
	}
	table := topLines(s.sample, columns)
	lines := append([]string{clip(cli.Escape(title), columns), table[0]}, table[1+s.first:1+end]...)
	lines = append(lines, clip(footer, columns))
	// Each line is erased before it is written, which flickers less than clearing the screen.
	_, err := io.WriteString(s.out, "\x1b[H\x1b[K"+strings.Join(lines, "\r\n\x1b[K")+"\x1b[J")
	return err
}
