package scan

import (
	"context"
	"sync"
)

// ChangeLog tells which keys of a server's database 0 change. One goroutine uses it at a time.
type ChangeLog interface {
	// Poll returns the keys that have changed since the last call. missed means that any other key may have changed too.
	Poll(context.Context) (keys []string, missed bool, err error)
	Close()
}

// changeListener collects a node's changed keys, from keyspace events or from a log.
type changeListener interface {
	listen(context.Context)
	awaitDelivered(context.Context) error
	takeChangedKeys() (changed map[dbKey]struct{}, missed bool, err error)
	pendingCount() int
}

// changedKeys is what a changeListener has collected.
type changedKeys struct {
	mu      sync.Mutex
	changed map[dbKey]struct{}
	missed  bool  // Other keys may have changed too.
	failed  error // The error that made the listener give up.
}

// takeChangedKeys returns and clears the changed keys. missed reports that events may have been lost since the last call.
func (c *changedKeys) takeChangedKeys() (changed map[dbKey]struct{}, missed bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	changed, missed = c.changed, c.missed
	c.changed, c.missed = map[dbKey]struct{}{}, false
	return changed, missed, c.failed
}

// pendingCount returns how many changed keys have not been taken.
func (c *changedKeys) pendingCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.changed)
}

// logListener collects changed keys from a ChangeLog.
type logListener struct {
	changedKeys
	polling sync.Mutex
	log     ChangeLog
}

// listen polls until the context ends or the log fails.
func (l *logListener) listen(ctx context.Context) {
	for err := error(nil); err == nil && Wait(ctx, pollEvery) == nil; {
		err = l.awaitDelivered(ctx)
	}
}

// awaitDelivered records all changes from before the call.
func (l *logListener) awaitDelivered(ctx context.Context) error {
	l.polling.Lock()
	defer l.polling.Unlock()
	keys, missed, err := l.log.Poll(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range keys {
		l.changed[dbKey{key: key}] = struct{}{}
	}
	if l.missed = l.missed || missed; err != nil {
		l.failed = err
	}
	return err
}
