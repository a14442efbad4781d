package route_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// These stand for a reply in a script. The routed session ends after both.
const (
	refuse = "refuse"
	hangUp = "hang up"
)

// scene is a client whose routed sessions follow scripts. The key b is in group 1, and a and d are in two shards of group 2.
// TestRouting in package integration has real ones.
type scene struct {
	t           *testing.T
	view        *tenant.View
	conn        *multiplex.Conn
	router      *route.Router
	opening     chan uint32
	memoryBytes int
	failedOpens int // The number of coming attempts to reach group 2 that fail.

	mu      sync.Mutex
	scripts [3][]string // By group: pairs of an expected command and its reply.
	events  []string
}

func newScene(t *testing.T) (*scene, *route.Router) {
	frame, _ := commandtest.ShardedView(1, 1, 1, 2, 2)
	change, _ := new(tenant.Assembler).Add(frame)
	s := &scene{t: t, memoryBytes: 100_000, view: change.View(), opening: make(chan uint32, 64)}
	var running sync.WaitGroup
	near, far := net.Pipe()
	s.conn = multiplex.New(near, multiplex.Config{Heartbeat: time.Minute, Held: new(atomic.Int64)})
	peer := multiplex.New(far, multiplex.Config{Heartbeat: time.Minute, Held: new(atomic.Int64), Accept: func(stream *multiplex.Stream) {
		group := <-s.opening
		running.Go(func() { s.serve(group, stream) })
	}})
	running.Go(func() { _ = s.conn.Run() })
	running.Go(func() { _ = peer.Run() })
	r := route.New(s, route.Config{Namespace: commandtest.AID, Group: 1, HoldTimeout: time.Second, Clock: time.Now, Written: map[uint32]uint64{}})
	s.router = r
	t.Cleanup(func() {
		r.Close()
		s.conn.Shutdown()
		running.Wait()
	})
	return s, r
}

func (s *scene) serve(group uint32, stream *multiplex.Stream) {
	defer stream.Close()
	for in := bufio.NewReader(stream); ; {
		command, err := compare.Read(in)
		if err != nil {
			return
		}
		var words []string
		for _, arg := range command.List {
			words = append(words, arg.Text)
		}
		if words[0] == "route-settings" {
			continue
		}
		reply, ends := strings.CutSuffix(s.replyTo(group, strings.Join(words, " ")), hangUp)
		if reply == refuse {
			reply, ends = string(route.EncodeNotice(&atollpb.RouteNotice{Refused: true})), true
		}
		if _, _ = io.WriteString(stream, reply); ends {
			return
		}
	}
}

func (s *scene) replyTo(group uint32, command string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	script := s.scripts[group]
	if len(script) == 0 || script[0] != command {
		s.t.Errorf("group %d got %q, and expects %.40q", group, command, script)
		return "-ERR\r\n"
	}
	s.scripts[group] = script[2:]
	return script[1]
}

func (s *scene) note(event string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.events = append(s.events, event)
}

func (s *scene) Open(_ context.Context, _ *tenant.View, group uint32, _ string) (*multiplex.Stream, error) {
	if group == 2 && s.failedOpens > 0 {
		s.failedOpens--
		return nil, errors.New("connection refused")
	}
	s.opening <- group
	return s.conn.Open()
}

func (s *scene) Answer(_ int, reply []byte, err error) {
	if err != nil {
		reply = []byte(err.Error())
	}
	s.note(strings.Join(strings.Fields(string(reply)), " "))
}

func (s *scene) Wait(ctx context.Context, _ bool, until func(context.Context) error) error {
	return until(ctx)
}
func (s *scene) View() (*tenant.View, <-chan struct{}) { return s.view, nil }
func (s *scene) FlushIfLarge()                         {}
func (s *scene) Gone() bool                            { return false }
func (s *scene) MayAllocate(n int) bool                { return s.router.Bytes()+n < s.memoryBytes }
func (s *scene) Invalidate(keys [][]byte)              { s.note(fmt.Sprintf("invalidate %s", keys)) }
func (s *scene) InvalidationsLost()                    { s.note("invalidations lost") }
func (s *scene) ChargeScript(*atollpb.RouteNotice)     {}

func request(line string) (q route.Request) {
	words := strings.Fields(line)
	for _, w := range words {
		q.Args = append(q.Args, []byte(w))
	}
	q.Rule, q.Slot, q.Writes = route.RuleFor(words[0]), hashslot.Of(q.Args[1]), !strings.HasSuffix(words[0], "get")
	return q
}

func (s *scene) openLinks(r *route.Router) {
	s.scripts = [3][]string{1: {"PING", "+PONG\r\n"}, 2: {"PING", "+PONG\r\n"}}
	r.Add(route.Connect())
	s.run(r, route.Settings{Proto: 2})
	s.events = nil
}

func (s *scene) run(r *route.Router, settings route.Settings) {
	r.Run(s.t.Context(), s.view, settings, false)
}

func (s *scene) runInLoop(r *route.Router, settings route.Settings) {
	for r.Start(s.view, settings); r.Poll() == route.Pending; {
		due := make(chan struct{})
		r.Notify(func() { close(due) })
		<-due
	}
	r.Finish(s.t.Context())
}

func TestFailures(t *testing.T) {
	const one, two, invalidateA = ":1\r\n", ":2\r\n", ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\na\r\n"
	unknown := route.ErrUnknown.Error()
	type list = []string
	for name, tt := range map[string]struct {
		pipeline, group1, group2 list
		failedOpens              int
		tracking                 *tracking.Mode
		want                     list // The beginnings of the client's events.
	}{
		"only refused parts are repeated, in order": {
			pipeline: list{"del b a", "incr b", "incr a"}, group1: list{"del b", one, "incr b", one},
			group2: list{"del a", refuse, "del a", one, "incr a", two}, want: list{":2", ":1", ":2"},
		},
		"a lost write is not repeated, nor a read before it": {
			pipeline: list{"get a", "incr a", "get d"}, group2: list{"get a", "$5\r\nha" + hangUp, "get d", one}, want: list{"TRYAGAIN", unknown, ":1"},
		},
		"a write waits for all its groups, and is not overtaken": {
			pipeline: list{"del b a", "incr b"}, failedOpens: 2, group1: list{"del b", one, "incr b", one}, group2: list{"del a", one}, want: list{":2", ":1"},
		},
		"a group that stays down fails only its requests": {
			pipeline: list{"del b a", "get a", "incr b"}, failedOpens: 1000, group1: list{"incr b", one}, want: list{"TRYAGAIN", "TRYAGAIN", ":1"},
		},
		"a write that fails in one shard is MAYBE, and a read fails": {
			pipeline: list{"del b a", "mget b a"}, group1: list{"del b", one, "mget b", "*1\r\n" + one},
			group2: list{"del a", "-MISCONF full\r\n", "mget a", "-ERR damaged\r\n"}, want: list{"MAYBE", "-ERR damaged"},
		},
		"a reply is limited by the client's memory": {
			pipeline: list{"get a"}, group2: list{"get a", "$200000\r\n" + strings.Repeat("x", 200_000) + "\r\n"}, want: list{route.ErrMemory.Error()},
		},
		"an invalidation that overtakes its value empties the cache": {
			pipeline: list{"mget a d"}, tracking: new(tracking.Mode), group2: list{"mget a", "*1\r\n" + one + invalidateA, "mget d", "*1\r\n" + two},
			want: list{"invalidate [a]", "*2 :1 :2", "invalidate []"},
		},
		"the end of a tracking session is reported": {
			pipeline: list{"get a"}, tracking: new(tracking.Mode), group2: list{"get a", one + hangUp}, want: list{":1", "invalidations lost"},
		},
	} {
		for mode, run := range map[string]func(*scene, *route.Router, route.Settings){"goroutine": (*scene).run, "event loop": (*scene).runInLoop} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				bubbletest.Run(t, func(t *testing.T) {
					s, r := newScene(t)
					if tt.failedOpens == 0 {
						s.openLinks(r)
					}
					s.scripts, s.failedOpens = [3]list{1: tt.group1, 2: tt.group2}, tt.failedOpens
					for _, line := range tt.pipeline {
						r.Add(request(line))
					}
					run(s, r, route.Settings{Proto: 2, Tracking: tt.tracking})
					time.Sleep(time.Second) // The fake clock advances once all goroutines wait.
					s.mu.Lock()
					defer s.mu.Unlock()
					if !slices.EqualFunc(s.events, tt.want, strings.HasPrefix) || len(s.scripts[1])+len(s.scripts[2]) > 0 {
						t.Errorf("the client got %.80q, want %q; the groups still expect %.40q", s.events, tt.want, s.scripts)
					}
				})
			})
		}
	}
}

// A routed session may read nothing more until its replies are sent, as after a refusal.
func TestRepliesAreReadDuringLargeWrite(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s, r := newScene(t)
		large := strings.Repeat("x", 1<<20)
		s.openLinks(r)
		s.memoryBytes = 10 * len(large)
		s.scripts[2] = []string{"get a", "$1048576\r\n" + large + "\r\n", "set a " + large, "+OK\r\n"}
		r.Add(request("get a"))
		r.Add(request("set a " + large))
		defer time.AfterFunc(time.Minute, s.conn.Shutdown).Stop()
		s.runInLoop(r, route.Settings{Proto: 2})
		if len(s.events) != 2 || s.events[1] != "+OK" {
			t.Errorf("the client got %.80q", s.events)
		}
	})
}

// FuzzReplies checks that a request is answered whatever bytes its routed session sends.
func FuzzReplies(f *testing.F) {
	for _, seed := range []string{":1\r\n", "*2\r\n:1\r\n$-1\r\n", ">2\r\n$12\r\nroute-notice\r\n$2\r\n\x18\x01\r\n", ">2\r\n+x\r\n%1\r\n_\r\n_\r\n"} {
		f.Add(seed)
	}
	f.Add("$70000\r\n" + strings.Repeat("x", 70_000) + "\r\n")
	f.Fuzz(func(t *testing.T, reply string) {
		s, r := newScene(t)
		s.scripts = [3][]string{1: {"del b", ":1\r\n"}, 2: {"del a", reply + hangUp, "del a", ":1\r\n"}}
		r.Add(request("del a b"))
		r.Run(t.Context(), s.view, route.Settings{Proto: 2}, false)
		s.mu.Lock()
		defer s.mu.Unlock()
		if answers := slices.DeleteFunc(slices.Clone(s.events), func(e string) bool { return strings.HasPrefix(e, "invalidate") }); len(answers) != 1 {
			t.Errorf("the answers are %q", answers)
		}
	})
}
