// Package kvrockstest provides a Kvrocks server for tests. Start runs the real server if ATOLL_KVROCKS names its
// executable. Otherwise it runs Server, a stand-in that implements the commands of the import and the write commands
// that tests use, including the real server's bugs. TestConformance compares the two reply by reply, so every addition
// to the stand-in needs a line there.
package kvrockstest

import (
	"bufio"
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
)

// Default is the namespace of clients that log in with the admin password.
const Default = "__namespace"

// Server is an in-process stand-in for Kvrocks. Set its exported fields before its first use.
type Server struct {
	Password string // requirepass
	Version  string // 2.15.0 if it is empty
	Slots    bool   // the server reports that cluster mode is enabled
	Logs     int    // how many batches the log keeps; 0: all
	// Answer, if set, is called before each command to inject faults. It may block, or return a Fault that replaces the
	// reply with an error or closes the connection.
	Answer func(namespace string, args []string) Fault

	listener net.Listener
	work     sync.WaitGroup

	mu         sync.Mutex
	conns      map[net.Conn]bool
	namespaces []*namespace // in the order in which they were made, the default one first
	log        []*batch
	sequence   uint64
	process    int
	started    time.Time
	cursors    [cursorsMax]cursor
	cursor     uint64
	commands   map[string]int
	table      map[string]command
	settings   map[string]string // configuration values
	topology   topology
	libraries  []string // source code of the function libraries
}

// Fault is an injected failure that replaces a command. The zero value lets the command run.
type Fault struct {
	Error string // an error reply, code first
	Cut   bool
	Raw   string // bytes to send instead of the reply
}

type namespace struct {
	name, token string
	keys        []string // in order
	rows        map[string]row
	indexes     map[string]*searchIndex
}

type row struct {
	value    Value
	expireMS int64 // Unix milliseconds; 0: never
}

// cursorsMax is the size of the ring of SCAN cursors that all clients share. A scan whose cursor was overwritten
// restarts from the beginning.
const cursorsMax = 16384

type cursor struct {
	number uint64
	key    string
}

// New starts a server, which ends with the test.
func New(tb testing.TB) *Server {
	tb.Helper()
	return newOn(tb, machine.Machine{})
}

func newOn(tb testing.TB, m machine.Machine) *Server {
	tb.Helper()
	l, err := m.Listen(tb.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	s := &Server{listener: l, conns: map[net.Conn]bool{}, process: 1000, started: time.Now(), cursor: 1 << 63, commands: map[string]int{}, table: commands()}
	s.namespaces = []*namespace{{name: Default, rows: map[string]row{}}}
	s.work.Go(func() { s.accept(l) })
	tb.Cleanup(func() {
		_ = l.Close()
		s.CloseConnections()
		s.work.Wait()
	})
	return s
}

// Addr returns the server's address.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// CloseConnections closes all client connections.
func (s *Server) CloseConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		_ = c.Close()
	}
}

// CallCount returns how often a command was called.
func (s *Server) CallCount(name string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.commands[name]
}

// AddNamespace makes a namespace.
func (s *Server) AddNamespace(name, token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.namespaces = append(s.namespaces, &namespace{name: name, token: token, rows: map[string]row{}})
}

// findNamespace returns the named namespace, which must exist.
func (s *Server) findNamespace(name string) *namespace {
	i := slices.IndexFunc(s.namespaces, func(n *namespace) bool { return n.name == name })
	return s.namespaces[i]
}

// Put writes a key. expireMS is its expiry in Unix milliseconds, or 0 for none.
func (s *Server) Put(namespace, key string, v Value, expireMS int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.findNamespace(namespace)
	was := n.put(key, v, expireMS)
	s.logWrite(namespace, key, &v, expireMS, was.value.kind == v.kind && was.expireMS == expireMS && len(was.value.items) == len(v.items))
}

// PutAndDiscardLog writes a key and discards the log, as if the write were older than the log's retention.
func (s *Server) PutAndDiscardLog(namespace, key string, v Value, expireMS int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.findNamespace(namespace).put(key, v, expireMS)
	s.sequence++
	s.log = nil
}

func (n *namespace) put(key string, v Value, expireMS int64) (was row) {
	was, known := n.rows[key]
	if !known {
		i, _ := slices.BinarySearch(n.keys, key)
		n.keys = slices.Insert(n.keys, i, key)
	}
	n.rows[key] = row{v, expireMS}
	return was
}

// Delete deletes a key.
func (s *Server) Delete(namespace, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(s.findNamespace(namespace), key)
}

func (s *Server) remove(n *namespace, key string) {
	if i, found := slices.BinarySearch(n.keys, key); found {
		n.keys = slices.Delete(n.keys, i, i+1)
		delete(n.rows, key)
		b := &batch{}
		b.appendLogData("0")
		b.appendRecord(tagDelete, familyKeys, s.rowKey(n.name, key))
		s.appendToLog(b)
	}
}

// DeleteUnlogged deletes a key without logging the deletion.
func (s *Server) DeleteUnlogged(namespace, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.findNamespace(namespace)
	if i, found := slices.BinarySearch(n.keys, key); found {
		n.keys = slices.Delete(n.keys, i, i+1)
		delete(n.rows, key)
	}
}

// Flush deletes all keys of a namespace, as FLUSHDB does.
func (s *Server) Flush(namespace string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flush(s.findNamespace(namespace))
}

func (s *Server) flush(n *namespace) {
	n.keys, n.rows = nil, map[string]row{}
	b, from := &batch{}, namespacePrefix(n.name)
	to := slices.Clone(from)
	to[len(to)-1]++
	b.appendRecord(tagDeleteRange, familyKeys, from, to)
	s.appendToLog(b)
}

// SimulateNewProcess simulates another process taking over the address, such as a promoted replica or a restored backup. The
// process ID changes, and the log restarts at the given sequence number.
func (s *Server) SimulateNewProcess(sequence uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.process++
	s.sequence, s.log, s.cursors = sequence, nil, [cursorsMax]cursor{}
}

func (s *Server) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		s.mu.Lock()
		s.conns[c] = true
		s.mu.Unlock()
		s.work.Go(func() {
			s.serve(c, l != s.listener)
			_ = c.Close()
			s.mu.Lock()
			delete(s.conns, c)
			s.mu.Unlock()
		})
	}
}

// client is one connection.
type client struct {
	*writer
	in      *namespace // the client's namespace; nil before it has logged in
	admin   bool
	replica bool // The client has connected to the address of the server's replica.
}

func (s *Server) serve(conn net.Conn, replica bool) {
	r := bufio.NewReaderSize(conn, 64<<10)
	c := &client{writer: &writer{bufio.NewWriterSize(conn, 64<<10)}, replica: replica}
	s.mu.Lock()
	if s.Password == "" {
		c.in, c.admin = s.namespaces[0], true
	}
	s.mu.Unlock()
	for {
		if r.Buffered() == 0 && c.Flush() != nil {
			return
		}
		args, err := readCommand(r)
		if err != nil || len(args) == 0 {
			return
		}
		if s.Answer != nil {
			name := ""
			if c.in != nil {
				name = c.in.name
			}
			switch f := s.Answer(name, args); {
			case f.Cut:
				return
			case f.Error != "":
				c.fail(f.Error)
				continue
			case f.Raw != "":
				_, _ = c.WriteString(f.Raw) // The next Flush reports errors.
				continue
			}
		}
		s.execute(c, args)
	}
}

func (s *Server) versionText() string { return cmp.Or(s.Version, "2.15.0") }

// version returns the version as a number, such as 215 for 2.15.0.
func (s *Server) version() int {
	var major, minor int
	_, _ = fmt.Sscanf(s.versionText(), "%d.%d", &major, &minor)
	return major*100 + minor
}

// row returns a key that has not expired.
func (n *namespace) row(key string) (row, bool) {
	r, ok := n.rows[key]
	if ok && r.expireMS != 0 && r.expireMS <= time.Now().UnixMilli() {
		return row{}, false
	}
	return r, ok
}

func u64(n uint64) string { return strconv.FormatUint(n, 10) }

// StringValues returns the keys of a namespace whose values are strings.
func (s *Server) StringValues(namespace string) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, found := s.findNamespace(namespace), map[string]string{}
	for key := range n.rows {
		if r, ok := n.row(key); ok && r.value.kind == "string" {
			found[key] = r.value.text
		}
	}
	return found
}
