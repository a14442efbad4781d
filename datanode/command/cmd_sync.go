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
)

// SYNC and PSYNC are how a Redis primary begins to feed a replica: with all that it has, as an RDB file. Here the file is the whole answer. It holds the
// session's namespace as it was at one moment, and nothing follows it, so `redis-cli --rdb` and every tool that begins like a replica takes a tenant's data
// away. REPLCONF, by which replicas say what they understand, is answered as far as that matters.

const (
	// exportsMax is how many namespaces a node exports at once: each holds memory and disk that its store would have given back.
	exportsMax = 4
	// exportAhead is how much may wait for the peer, and exportWait for how long it may stay that much.
	exportAhead        = 1 << 20
	exportWait         = 30 * time.Second
	exportPollInterval = 2 * time.Millisecond
	// exportID is how long the names of a stream and of its end are.
	exportID = 40
)

const (
	errExporting = Error("ERR this namespace is being exported already; try again when that has ended")
	errExports   = Error("ERR this node exports as many namespaces as it can at once; try again later, or ask another node")
)

var (
	errExportSlow = errors.New("the peer takes too little")
	errExportOver = errors.New("the connection, or what the node serves, has ended")
)

func exportSpecs() []family.Spec {
	const flags = family.FlagAdmin | family.FlagNoScript
	const streams = flags | family.FlagNoMulti | family.FlagNetwork | family.FlagStreams
	return []family.Spec{
		{Name: "sync", Arity: 1, Flags: streams, Scope: family.ScopeTenant, Group: "server", Since: "1.0.0",
			Summary: "Sends the namespace as an RDB file, and nothing after it.", Run: onSession(func(c *Ctx) { c.export(false) })},
		{Name: "psync", Arity: -3, Flags: streams, Scope: family.ScopeTenant, Group: "server", Since: "2.8.0",
			Summary: "Sends the namespace as an RDB file, and nothing after it.", Run: onSession(func(c *Ctx) { c.export(true) })},
		{Name: "replconf", Arity: -1, Flags: flags | family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "3.0.0",
			Summary: "Says what the next SYNC is to send.", Run: onSession(replconf)},
	}
}

// replconfOptions is what a session has said by REPLCONF.
type replconfOptions struct {
	marks     bool // it finds the end of a file by a mark, of which the length isn't known
	functions bool // it wants these alone
}

// replconf takes pairs of words, as replicas of Redis and redis-cli send them.
func replconf(c *Ctx) {
	if len(c.Args)%2 == 0 {
		c.Fail(family.ErrSyntax)
		return
	}
	wish := c.Session.replconf
	for i := 1; i < len(c.Args); i += 2 {
		name, value := c.Args[i], c.Args[i+1]
		switch {
		case is(name, "capa"):
			wish.marks = wish.marks || is(value, "eof")
		case is(name, "rdb-filter-only"):
			if wish.functions = is(value, "functions"); !wish.functions && len(value) > 0 {
				c.Out.Error("ERR Unsupported rdb-filter-only option: " + printable(value, 128))
				return
			}
		case is(name, "ack"): // which nobody answers
			return
		case is(name, "listening-port"), is(name, "ip-address"), is(name, "rdb-only"):
		default:
			c.Out.Error("ERR Unrecognized REPLCONF option: " + printable(name, 128))
			return
		}
	}
	c.Session.replconf = wish
	c.Out.OK()
}

// exports are the namespaces that are being exported.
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

// export answers SYNC, or PSYNC, which asks to go on where a stream of before has ended: there is none.
func (c *Ctx) export(partial bool) {
	s := c.Session
	if s.Silenced() {
		return
	}
	namespace := s.auth.grant.NamespaceID
	end, refusal := c.ex.exports.begin(namespace)
	if refusal != noRefusal {
		c.Fail(refusal)
		return
	}
	defer end()
	tx := new(store.Tx)
	if err := c.beginSnapshot(tx, namespace); err != nil {
		c.Fail(err)
		return
	}
	defer tx.End()
	if err := c.ex.node.Settled(tx.Shown()); err != nil { // nobody hears of what could still be lost
		c.Fail(err)
		return
	}
	begun := c.Env.Clock()
	out := &exportOutput{c: c, tx: tx}
	defer func() {
		if out.bytes > 0 && (out.err != nil || !out.done) { // also in a panic: an error would be taken for a part of the file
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

// beginSnapshot begins a transaction on the namespace as it is now.
func (c *Ctx) beginSnapshot(tx *store.Tx, namespace uint64) error {
	handle, err := c.ex.node.Acquire(namespace)
	if err != nil {
		return err
	}
	defer handle.Release()
	return handle.Store().Namespace(namespace).Still(tx)
}

// exporter writes a namespace as a file.
type exporter struct {
	tx        *store.Tx
	space     datatype.Space
	functions bool // alone
	now       time.Time
	keys      int
}

// send sends what stands before the file, and the file, whose end the peer finds by a mark, or by its length. To know that, the file is made twice: what the
// transaction sees doesn't change.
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

// write writes the file. An error of out stays with it.
func (e *exporter) write(out io.Writer) {
	version := rdb.Version
	for db := range store.Databases {
		if e.tx.Then(db).Timed > 0 && !e.functions {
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
		e.tx.Forget()
	}
	e.keys = 0
	for db := range store.Databases {
		if n := e.tx.Then(db); n.Keys > 0 && !e.functions && w.Err() == nil {
			w.Database(db, uint64(n.Keys), uint64(n.Expires))
			e.database(w, db)
		}
	}
	_ = w.Close()
}

func (e *exporter) database(w *rdb.Writer, db int) {
	e.space.DB = e.tx.DB(db)
	for key, row := range e.tx.Visit(e.space.DB) {
		head := false
		e.space.FileValue(key, func(form byte, part []byte) bool {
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

// exportOutput sends what is written to the session's peer, no faster than it takes it, and than the namespace's limits let it.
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
		part := b[:min(len(b), exportAhead)]
		b = b[len(part):]
		o.c.Out.Raw(part)
		if o.c.Out.Overflowed() {
			return errExportSlow
		}
		if err := s.output.flush(); err != nil {
			return err
		}
		o.bytes += len(part)
		o.c.ex.countTraffic(s, nil, len(part), 0)
		if err := o.wait(); err != nil {
			return err
		}
	}
	return nil
}

// wait returns once the peer has taken most of what was sent.
func (o *exportOutput) wait() error {
	s, since := o.c.Session, o.c.Env.Clock()
	for {
		if err := o.ended(); err != nil {
			return err
		}
		now := o.c.Env.Clock()
		late := s.activity.unsentBytes.Load() > exportAhead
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
	if o.tx.Over() || o.c.Session.conn.closed.Load() || o.c.Session.conn.hurried.Load() {
		return errExportOver
	}
	return context.Cause(o.c.ctx)
}

// exportSize counts what a file has.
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
