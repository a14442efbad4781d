package cli

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/ptytest"
	"github.com/atolldb/atoll/internal/base/units"
)

func TestEstimate(t *testing.T) {
	var e estimate
	start := time.Unix(1000, 0)
	for _, step := range []struct {
		second      int64
		done, total int64
		want        string
	}{
		{0, 0, 0, "text"},
		{60, 100, 1000, "10%  text"}, // The rate excludes the initial wait and the work of an earlier attempt.
		{70, 200, 1000, "20%, 1m20s left  text"},
		{80, 2000, 1000, "100%, 0s left  text"},
		{90, 0, 10, "0%  text"}, // A new phase begins.
		{92, 5, 10, "50%, 2s left  text"},
	} {
		if got := e.progressLine(Progress{"text", step.done, step.total}, start.Add(time.Duration(step.second)*time.Second)); got != step.want {
			t.Errorf("%+v: %q", step, got)
		}
	}
}

// displayed runs f with a terminal of 20 columns, and returns what was written to it.
func displayed(t *testing.T, f func(terminal *os.File)) string {
	t.Helper()
	display, terminal := ptytest.Open(t)
	if err := unix.IoctlSetWinsize(int(terminal.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 20}); err != nil {
		t.Fatal(err)
	}
	f(terminal)
	terminal.Close()
	text, _ := io.ReadAll(display) // The read ends with EIO.
	return string(text)
}

func TestProgressLineMakesWayForMessages(t *testing.T) {
	got := displayed(t, func(terminal *os.File) {
		s := &screen{file: terminal}
		s.draw("a line that is longer than the terminal")
		fmt.Fprint(s, "warning")
		s.draw("\x1b[2J")
		s.draw("")
	})
	if want := "a line that is long\r\x1b[Kwarning\\u001b[2J\r\x1b[K"; got != want {
		t.Errorf("the terminal got %q, want %q", got, want)
	}
}

func TestTablesNameTheZoneOnATerminal(t *testing.T) {
	at := time.Date(2026, 12, 26, 7, 6, 21, 0, time.FixedZone("CET", 3600))
	list := &Table{Header: []string{"MADE"}}
	list.Add(at)
	c, err := config.Load(NewRoot(&Program{}).Flags(), nil)
	if err != nil {
		t.Fatal(err)
	}
	var piped bytes.Buffer
	if err := (&Program{Stdout: &piped}).Print(c, nil, list); err != nil || piped.String() != "MADE\n2026-12-26 06:06:21\n" {
		t.Errorf("a pipe got %q, %v", &piped, err)
	}
	got := displayed(t, func(terminal *os.File) { err = (&Program{Stdout: terminal}).Print(c, nil, list) })
	if err != nil || got != "MADE\r\n2026-12-26 06:06:21 UTC\r\n" {
		t.Errorf("a terminal got %q, %v", got, err)
	}
	for _, output := range []string{piped.String(), got} {
		if read, err := units.ParseTime(strings.TrimPrefix(output, "MADE"), at); err != nil || !read.Equal(at) {
			t.Errorf("--at reads %q as %v, %v", output, read, err)
		}
	}
}
