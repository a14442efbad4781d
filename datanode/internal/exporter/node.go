package exporter

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/follow"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

const (
	// pageKeys is the COUNT of scans.
	pageKeys = 1000
	// interruptGrace is how long the commands under way may take after an interrupt.
	interruptGrace = 3 * time.Second
)

// node is a connection to one primary of the target.
type node struct {
	address importer.Address
	slots   []hashslot.Range
	conn    *importer.Conn
	db      int       // The database that conn has selected.
	home    int       // The database of the export's own keys.
	info    scan.Info // As of the time of connecting.
	// guard, if set, begins each transaction of a transactionFence.
	guard func(context.Context) error
	// replicas is the number of online replicas when they were last counted, and confirmed that of those known to have all writes.
	replicas, confirmed int

	stateKey, ledgerKey string
	state               state
	stored              string // The text that stateKey is expected to have.
	hasLedger           bool

	batch []*write
}

// command is a command and the target's database that it runs in.
type command struct {
	db   int
	args []string
}

func inDB(db int, args ...string) command { return command{db, args} }

func (n *node) atHome(args ...string) command { return command{n.home, args} }

// closeOnCancel closes the connection if ctx ends, and stop isn't called within interruptGrace. Commands that delete a key or a definition
// and create it again must not be parted by an interrupt.
func (n *node) closeOnCancel(ctx context.Context) (stop func()) {
	conn := n.conn
	stopped := make(chan struct{})
	unregister := context.AfterFunc(ctx, func() {
		select {
		case <-stopped:
		case <-time.After(interruptGrace):
			_ = conn.Close()
		}
	})
	return func() {
		unregister()
		close(stopped)
	}
}

// exchange sends commands in one pipeline, and returns their replies. An error reply that concerns only its own command is
// returned among them. After an error, the connection must be closed.
func (n *node) exchange(ctx context.Context, commands []command) (replies []any, err error) {
	defer n.closeOnCancel(ctx)()
	for len(commands) > 0 {
		db := commands[0].db
		end := slices.IndexFunc(commands, func(c command) bool { return c.db != db })
		if end < 0 {
			end = len(commands)
		}
		if replies, err = n.exchangeInDB(ctx, replies, commands[:end]); err != nil {
			return nil, err
		}
		commands = commands[end:]
	}
	return replies, nil
}

// exchangeInDB appends the replies of commands that all run in the same database.
func (n *node) exchangeInDB(ctx context.Context, replies []any, commands []command) ([]any, error) {
	if n.guard != nil {
		results, err := n.transact(ctx, commands)
		return append(replies, results...), err
	}
	// SELECT is not pipelined: if it failed, the commands after it would change another database.
	if err := n.selectDB(ctx, commands[0].db); err != nil {
		return nil, err
	}
	return n.pipeline(replies, commands)
}

// pipeline appends the commands' replies. It reads while it writes, since a server may stop reading until its replies are read.
func (n *node) pipeline(replies []any, commands []command) ([]any, error) {
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() { // The reader notices a broken connection too.
		for _, c := range commands {
			_ = n.conn.Send(c.args...)
		}
		_ = n.conn.W.Flush()
	})
	for _, c := range commands {
		reply, err := n.conn.ReadReply()
		if refusal, ok := errors.AsType[importer.ReplyError](err); ok && concernsOneCommand(refusal) {
			reply = refusal
		} else if err != nil {
			_ = n.conn.Close()
			return nil, n.explain(c.args[0], err)
		}
		replies = append(replies, reply)
	}
	return replies, nil
}

// do runs one command in the database of the export's own keys.
func (n *node) do(ctx context.Context, args ...string) (any, error) {
	if err := n.selectDB(ctx, n.home); err != nil {
		return nil, err
	}
	reply, err := n.conn.Do(ctx, args...)
	return reply, n.explain(args[0], err)
}

// doAll runs commands that must all succeed.
func (n *node) doAll(ctx context.Context, commands ...command) error {
	replies, err := n.exchange(ctx, commands)
	if i, refusal := firstRefusal(replies); refusal != "" {
		return n.explain(commands[i].args[0], refusal)
	}
	return err
}

// text runs a command whose reply is a string, and returns "" for a null.
func (n *node) text(ctx context.Context, args ...string) (string, error) {
	reply, err := n.do(ctx, args...)
	text, _ := reply.([]byte)
	return string(text), err
}

func (n *node) selectDB(ctx context.Context, db int) error {
	if db == n.db {
		return nil
	}
	_, err := n.conn.Do(ctx, "SELECT", strconv.Itoa(db))
	if err == nil {
		n.db = db
	}
	return n.explain("SELECT", err)
}

// scanKeys calls visit with pages of the application's keys. visit may use the node.
func (n *node) scanKeys(ctx context.Context, db int, visit func(keys []string) error) error {
	reader := scan.Reader{Conn: n.conn}
	for cursor := (scan.Cursor{}); !cursor.Done; {
		if err := n.selectDB(ctx, db); err != nil {
			return err
		}
		var page []string
		err := reader.VisitNextPage(ctx, &cursor, pageKeys, func(keys []string) error {
			page = slices.DeleteFunc(keys, importer.IsExportKey)
			return nil
		})
		if err != nil {
			return n.explain("SCAN", err)
		}
		if len(page) == 0 {
			continue
		}
		if err := visit(page); err != nil {
			return err
		}
	}
	return nil
}

// explain names the node in a non-nil error, and wraps follow.ErrTargetLost if connecting again may help.
func (n *node) explain(step string, err error) error {
	reply, _ := errors.AsType[importer.ReplyError](err)
	switch {
	case err == nil:
		return nil
	case isFull(reply):
		return fmt.Errorf("the target %s %w (%w)", n.address.Host, errFull, err)
	case isTransient(err):
		return fmt.Errorf("%w: %s at %s: %w", follow.ErrTargetLost, step, n.address.Host, err)
	}
	return fmt.Errorf("%s at the target %s: %w", step, n.address.Host, err)
}

// firstRefusal returns the first error among replies, or "". TS.MADD reports errors inside its reply.
func firstRefusal(replies []any) (index int, refusal importer.ReplyError) {
	for i, reply := range replies {
		switch reply := reply.(type) {
		case importer.ReplyError:
			return i, reply
		case []any:
			if _, refusal := firstRefusal(reply); refusal != "" {
				return i, refusal
			}
		}
	}
	return 0, ""
}

func hasCode(reply importer.ReplyError, codes ...string) bool {
	code, _, _ := strings.Cut(string(reply), " ")
	return slices.Contains(codes, code)
}

func isFull(reply importer.ReplyError) bool {
	return hasCode(reply, "OOM") || strings.Contains(string(reply), "reached max-db-size") || strings.Contains(string(reply), "No space left")
}

// concernsOneCommand reports whether an error reply is about the command and its arguments, and not about the server's state.
func concernsOneCommand(reply importer.ReplyError) bool {
	if isFull(reply) || isTransient(reply) || hasCode(reply, "NOAUTH", "LIMIT", "NSREADONLY") {
		return false
	}
	return !strings.HasPrefix(string(reply), "ERR Protocol error") && !strings.HasPrefix(string(reply), "ERR IO error")
}

// isTransient reports whether an error comes from a broken connection, a redirection, or a server that can't serve at the moment.
func isTransient(err error) bool {
	if reply, ok := errors.AsType[importer.ReplyError](err); ok {
		return hasCode(reply, "MOVED", "ASK", "REDIRECT", "CLUSTERDOWN") || !importer.Permanent(reply)
	}
	if _, ok := errors.AsType[net.Error](err); ok {
		return !importer.Permanent(err)
	}
	causes := []error{follow.ErrTargetLost, io.EOF, io.ErrUnexpectedEOF, importer.ErrSilent}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}
