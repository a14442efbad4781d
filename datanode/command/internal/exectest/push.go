package exectest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Pushed takes and returns the push messages that are queued for a session.
func Pushed(s *command.Session) string {
	var b strings.Builder
	if p := s.PushQueue(); p != nil {
		for text := p.Take(); text != nil; text = p.Take() {
			b.Write(text)
		}
	}
	return b.String()
}

// EnableEvents enables the given classes of keyspace events in namespace A.
func EnableEvents(t testing.TB, b *commandtest.Bench, classes string) {
	t.Helper()
	ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.NotifyEvents = classes })
}

// EventsOf returns the events, as "event key", that were sent to a session subscribed to __keyevent@*__:*.
func EventsOf(s *command.Session) (events []string) {
	for _, m := range strings.Split(Pushed(s), "*4\r\n")[1:] {
		lines := strings.Split(m, "\r\n")
		events = append(events, strings.TrimPrefix(lines[5], "__keyevent@0__:")+" "+lines[7])
	}
	return events
}

// ListenToEvents returns a new session that is subscribed to all key events.
func ListenToEvents(t testing.TB, b *commandtest.Bench, secret string) *command.Session {
	t.Helper()
	s := b.Session(t, secret)
	b.Do(t, s, "PSUBSCRIBE", "__keyevent@*__:*")
	return s
}

// MonitorOf starts a monitor. The returned function lists the source and name of each command that the monitor has received since the
// previous call.
func MonitorOf(t *testing.T, b *commandtest.Bench) (*command.Session, func() []string) {
	t.Helper()
	monitor := b.Session(t, commandtest.AWriteSecret)
	Expect(t, b, monitor, "MONITOR", "+OK")
	Pushed(monitor)
	line := regexp.MustCompile(`(?m)^\+[\d.]+ \[(\d+ \S+)\] "(\w+)"`)
	return monitor, func() (shown []string) {
		for _, m := range line.FindAllStringSubmatch(Pushed(monitor), -1) {
			shown = append(shown, strings.Replace(m[1], "192.0.2.1:1", "client", 1)+" "+m[2])
		}
		return shown
	}
}
