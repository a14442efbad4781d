package scan

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
)

// dbKey identifies a key of the source.
type dbKey struct {
	db  int
	key string
}

// events collects changed keys from the source's keyspace notifications.
type events struct {
	dial    func(context.Context) (*importer.Conn, error)
	pattern string
	log     *slog.Logger

	changedKeys                // Its mutex also guards the fields below.
	conn        *importer.Conn // the subscribed connection
	pong        chan struct{}  // closed when the pending PING is answered
}

// eventClasses are the notification classes that together report every change of a value, except those of consumer
// groups.
const eventClasses = "g$lshzet"

// patternOf returns the pattern to subscribe to for a notify-keyspace-events setting, or "" if the setting would miss
// changes.
func patternOf(setting string) string {
	for _, class := range eventClasses {
		if !strings.ContainsRune(setting, class) && !strings.Contains(setting, "A") {
			return ""
		}
	}
	switch {
	case strings.Contains(setting, "E"):
		return "__keyevent@*__:*"
	case strings.Contains(setting, "K"):
		return "__keyspace@*__:*"
	}
	return ""
}

// subscribe returns once the subscription is active.
func (e *events) subscribe(ctx context.Context) error {
	c, err := e.dial(ctx)
	if err != nil {
		return err
	}
	if _, err := c.Do(ctx, "PSUBSCRIBE", e.pattern); err != nil {
		_ = c.Close()
		return err
	}
	c.SetIdleTimeout(0) // an idle source publishes nothing
	e.mu.Lock()
	defer e.mu.Unlock()
	e.conn = c
	return nil
}

// listen records notifications until the context ends, and resubscribes when the connection is lost.
func (e *events) listen(ctx context.Context) {
	defer context.AfterFunc(ctx, e.close)()
	defer e.close()
	for {
		err := e.receive()
		if ctx.Err() == nil {
			e.log.Warn("the source's events were lost: all is read once more", "err", err)
		}
		retry := importer.Retry{Peer: "the source's events", Log: e.log}
		for err = e.subscribe(ctx); err != nil; err = e.subscribe(ctx) {
			if err = retry.Wait(ctx, err); err != nil {
				break
			}
		}
		e.mu.Lock()
		// Set missed only after resubscribing: a full pass that began during the gap could still miss changes.
		e.missed, e.failed = true, err
		e.mu.Unlock()
		if err != nil || ctx.Err() != nil {
			return
		}
	}
}

func (e *events) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	_ = e.conn.Close()
}

func (e *events) receive() error {
	for {
		v, err := e.conn.ReadReply()
		if err != nil {
			return err
		}
		words, err := texts(v)
		if err != nil {
			return err
		}
		e.mu.Lock()
		switch {
		case len(words) == 0:
		case words[0] == "pong" && e.pong != nil:
			close(e.pong)
			e.pong = nil
		case words[0] == "pmessage" && len(words) == 4:
			if at, ok := parseEvent(words[2], words[3]); ok {
				e.changed[at] = struct{}{}
			}
		}
		e.mu.Unlock()
	}
}

// parseEvent extracts the database and key from a message on a channel such as __keyevent@0__:set or __keyspace@0__:key.
// It ignores "expired" events, because the key expires in the target too.
func parseEvent(channel, text string) (p dbKey, ok bool) {
	head, rest, ok := strings.Cut(channel, "__:")
	_, number, named := strings.Cut(head, "@")
	db, err := strconv.Atoi(number)
	event := rest
	if strings.HasPrefix(head, "__keyspace") {
		event, text = text, rest
	}
	return dbKey{db, text}, ok && named && err == nil && event != "expired"
}

// awaitDelivered waits until all events published before the call have been recorded. It does so by a PING on the subscribed
// connection.
func (e *events) awaitDelivered(ctx context.Context) error {
	e.mu.Lock()
	if e.pong == nil {
		e.pong = make(chan struct{})
	}
	pong, conn := e.pong, e.conn
	err := conn.Send("PING")
	if err == nil {
		err = conn.W.Flush()
	}
	e.mu.Unlock()
	if err != nil {
		return err
	}
	select {
	case <-pong:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(heardWithin):
		_ = conn.Close() // Closing the connection makes the listen goroutine resubscribe.
		return fmt.Errorf("the source didn't answer a PING on the keyspace notification connection within %s", heardWithin)
	}
}

const heardWithin = 10 * time.Second
