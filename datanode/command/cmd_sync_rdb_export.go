package command

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/placement"
)

// In Redis, SYNC and PSYNC start replication: the primary sends all its data as an RDB file, followed by a stream of
// commands. Atoll sends only the file, which is a snapshot of the session's namespace. That lets a tenant export its
// data with `redis-cli --rdb`, or with any tool that connects like a replica. REPLCONF, by which a replica announces
// its capabilities, is supported as far as these tools need it.

const (
	// exportsMax is the number of namespaces that a node exports at once. Each export's snapshot pins memory and disk
	// space that the store would otherwise free.
	exportsMax = 4
	// An export pauses while more than exportUnsentMax bytes are unsent, and fails if that lasts longer than exportWait.
	exportUnsentMax    = 1 << 20
	exportWait         = 30 * time.Second
	exportPollInterval = 2 * time.Millisecond
	// exportID is the length of the replication id and of the end-of-file marker, in bytes.
	exportID = 40
)

const (
	errExporting = Error("ERR an export of this namespace is already running; try again when it has finished")
	errExports   = Error("ERR this node is running its maximum number of concurrent exports; try again later, or use another node")
)

var (
	errExportSlow = errors.New("the client reads too slowly")
	errExportOver = errors.New("the connection or the store was closed")
)

func exportSpecs() []family.Spec {
	const flags = family.FlagAdmin | family.FlagNoScript
	const streams = flags | family.FlagNoMulti | family.FlagNetwork | family.FlagStreams
	return []family.Spec{
		{Name: "sync", Arity: 1, Flags: streams, Scope: family.ScopeTenant, Group: "server", Since: "1.0.0",
			Summary: "Sends the namespace as an RDB file, with no replication stream after it.", Run: onSession(func(c *Ctx) { c.export(false) })},
		{Name: "psync", Arity: -3, Flags: streams, Scope: family.ScopeTenant, Group: "server", Since: "2.8.0",
			Summary: "Sends the namespace as an RDB file, with no replication stream after it.", Run: onSession(func(c *Ctx) { c.export(true) })},
		{Name: "replconf", Arity: -1, Flags: flags | family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "3.0.0",
			Summary: "Sets options for the next SYNC.", Run: onSession(replconf)},
	}
}

// replconfOptions holds the options that a session has set with REPLCONF.
type replconfOptions struct {
	marks     bool // The client accepts a file that ends with a marker instead of starting with its length.
	functions bool // The client wants only the functions, and no keys.
}

// replconf implements REPLCONF for the option-value pairs that Redis replicas and redis-cli send.
func replconf(c *Ctx) {
	if len(c.Args)%2 == 0 {
		c.Fail(family.ErrSyntax)
		return
	}
	options := c.Session.replconf
	for i := 1; i < len(c.Args); i += 2 {
		name, value := c.Args[i], c.Args[i+1]
		switch {
		case is(name, "capa"):
			options.marks = options.marks || is(value, "eof")
		case is(name, "rdb-filter-only"):
			if options.functions = is(value, "functions"); !options.functions && len(value) > 0 {
				c.Out.Error("ERR Unsupported rdb-filter-only option: " + printable(value, 128))
				return
			}
		case is(name, "ack"): // REPLCONF ACK has no reply.
			return
		case is(name, "listening-port"), is(name, "ip-address"), is(name, "rdb-only"):
		default:
			c.Out.Error("ERR Unrecognized REPLCONF option: " + printable(name, 128))
			return
		}
	}
	c.Session.replconf = options
	c.Out.OK()
}

// exports is the set of namespaces that are being exported.
type exports struct {
	mu sync.Mutex
	of map[uint64]bool
}

func (x *exports) begin(namespace uint64) (end func(), refusal Error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.of[namespace]:
		return nil, errExporting
	case len(x.of) >= exportsMax:
		return nil, errExports
	case x.of == nil:
		x.of = map[uint64]bool{}
	}
	x.of[namespace] = true
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		delete(x.of, namespace)
	}, noRefusal
}

// export implements SYNC and, if partial is true, PSYNC. PSYNC asks to continue an earlier stream, but there never is
// one, so it always gets a full export.
func (c *Ctx) export(partial bool) {
	s := c.Session
	if s.RepliesSuppressed() {
		return
	}
	namespace := s.auth.grant.NamespaceID
	end, refusal := c.ex.exports.begin(namespace)
	if refusal != noRefusal {
		c.Fail(refusal)
		return
	}
	defer end()
	s.place.exporting.Store(true)
	defer s.place.exporting.Store(false)
	tx := new(store.Tx)
	if err := c.beginSnapshot(tx, namespace); err != nil {
		c.Fail(err)
		return
	}
	defer tx.End()
	if err := c.ex.node.Settled(tx.SnapshotDependency()); err != nil { // Don't export writes that could still be lost.
		c.Fail(err)
		return
	}
	begun := c.Env.Clock()
	out := &exportOutput{c: c, tx: tx}
	defer func() {
		// Close the connection, even after a panic. The client would read an error reply as part of the file.
		if out.bytes > 0 && (out.err != nil || !out.done) {
			s.conn.drop = true
			c.ex.log.Warn("an export has ended early", "session", s.ID, "remote_addr", s.Peer.Remote, "namespace_id", namespace, "bytes", out.bytes, "err", out.err)
		}
	}()
	e := exporter{tx: tx, space: datatype.Space{Tx: tx, Buf: new(datatype.Buffers)}, functions: s.replconf.functions, now: begun}
	if e.send(out, s.replconf.marks, partial); out.err == nil {
		out.done = true
		c.ex.log.Info("exported a namespace", "session", s.ID, "remote_addr", s.Peer.Remote, "namespace_id", namespace, "keys", e.keys, "bytes", out.bytes, "took", c.Env.Clock().Sub(begun))
	}
}

// beginSnapshot begins a read-only transaction on a snapshot of the namespace, which holds no locks.
func (c *Ctx) beginSnapshot(tx *store.Tx, namespace uint64) error {
	handle, err := c.ex.node.Acquire(namespace)
	if err != nil {
		return err
	}
	defer handle.Release()
	ns := handle.Store().Namespace(namespace)
	before := ns.CopyState()
	if err := placement.Check(c.Session.place.admission, before); err != nil {
		return err
	}
	if err := ns.BeginSnapshot(tx); err != nil {
		return err
	}
	if ns.CopyState() != before { // A snapshot takes no lock, so a move may have changed the rows in between.
		tx.End()
		return placement.ErrSealed
	}
	return nil
}

// exporter writes a snapshot of a namespace as an RDB file.
type exporter struct {
	tx        *store.Tx
	space     datatype.Space
	functions bool // Export only the functions, and no keys.
	now       time.Time
	keys      int
}

// send writes the protocol header and the RDB file. If marks is true, a random marker ends the file. Otherwise the
// header must contain the file's length, so the file is generated twice from the same snapshot, first only to count its
// bytes.
func (e *exporter) send(out *exportOutput, marks, partial bool) {
	if partial {
		_, _ = fmt.Fprintf(out, "+FULLRESYNC %s %d\r\n", exportName(), 0)
	}
	if marks {
		mark := exportName()
		_, _ = fmt.Fprintf(out, "$EOF:%s\r\n", mark)
		e.write(out)
		_, _ = io.WriteString(out, mark)
	} else {
		size := &exportSize{of: out}
		e.write(size)
		_, _ = fmt.Fprintf(out, "$%d\r\n", size.bytes)
		e.write(out)
	}
}

func exportName() string { return (rand.Text() + rand.Text())[:exportID] }

// write generates the RDB file. It ignores write errors, because out records them.
func (e *exporter) write(out io.Writer) {
	version := rdb.Version
	for db := range store.Databases {
		if e.tx.SnapshotCounters(db).Timed > 0 && !e.functions {
			version = rdb.VersionTimed
		}
	}
	w := rdb.NewWriter(out, version)
	w.Aux("redis-ver", redisVersion)
	w.Aux("redis-bits", "64")
	w.Aux("ctime", strconv.FormatInt(e.now.Unix(), 10))
	libraries := e.space.Libraries()
	for _, lib := range libraries.All() {
		code, _ := libraries.Code(lib.Name)
		w.Function(code)
		e.tx.FreeReadRows()
	}
	e.keys = 0
	for db := range store.Databases {
		if n := e.tx.SnapshotCounters(db); n.Keys > 0 && !e.functions && w.Err() == nil {
			w.Database(db, uint64(n.Keys), uint64(n.Expires))
			e.database(w, db)
		}
	}
	_ = w.Close()
}

func (e *exporter) database(w *rdb.Writer, db int) {
	e.space.DB = e.tx.DB(db)
	for key, row := range e.tx.SnapshotKeys(e.space.DB) {
		head := false
		e.space.RDBValue(key, func(form byte, part []byte) bool {
			if !head {
				w.Key(key, row.ExpireMS, form)
				head = true
			}
			w.Value(part)
			return w.Err() == nil
		})
		if e.keys++; w.Err() != nil {
			return
		}
	}
}

// exportOutput is an io.Writer that sends to the session's client. It blocks as needed to stay within the client's
// reading speed and the namespace's output rate limit.
type exportOutput struct {
	c     *Ctx
	tx    *store.Tx
	bytes int
	done  bool
	err   error
}

func (o *exportOutput) Write(b []byte) (int, error) {
	if o.err == nil {
		o.err = o.write(b)
	}
	if o.err != nil {
		return 0, o.err
	}
	return len(b), nil
}

func (o *exportOutput) write(b []byte) error {
	s := o.c.Session
	for len(b) > 0 {
		part := b[:min(len(b), exportUnsentMax)]
		b = b[len(part):]
		o.c.Out.Raw(part)
		if o.c.Out.Overflowed() {
			return errExportSlow
		}
		if err := s.output.flush(); err != nil {
			return err
		}
		o.bytes += len(part)
		o.c.ex.stats.countTraffic(s, nil, len(part), 0)
		if err := o.wait(); err != nil {
			return err
		}
	}
	return nil
}

// wait blocks until at most exportUnsentMax bytes are unsent and the namespace's output rate limit allows more.
func (o *exportOutput) wait() error {
	s, since := o.c.Session, o.c.Env.Clock()
	for {
		if err := o.ended(); err != nil {
			return err
		}
		now := o.c.Env.Clock()
		late := s.activity.unsentBytes.Load() > exportUnsentMax
		limited := s.ns.rules != nil && s.ns.rules.limits.OutBytes.Hard != 0 && !s.ns.state.rates.outBytes.open(now.UnixNano())
		switch {
		case !late && !limited:
			return nil
		case late && now.Sub(since) > exportWait:
			return errExportSlow
		}
		s.conn.sleep(o.c.ctx, exportPollInterval)
	}
}

func (o *exportOutput) ended() error {
	if o.tx.StoreClosing() || o.c.Session.conn.closed.Load() || o.c.Session.conn.hurried.Load() {
		return errExportOver
	}
	return context.Cause(o.c.ctx)
}

// exportSize is an io.Writer that only counts bytes. It fails once the export has been cancelled.
type exportSize struct {
	of    *exportOutput
	bytes int
}

func (n *exportSize) Write(b []byte) (int, error) {
	n.bytes += len(b)
	if n.of.err == nil {
		n.of.err = n.of.ended()
	}
	return len(b), n.of.err
}
