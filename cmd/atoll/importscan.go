package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// importScan reads a source that lets nobody replicate.
func (p *program) importScan(ctx context.Context, l *importer.Live, f *importFlags) error {
	left := leftKeys{log: l.Log, all: f.leaveOut}
	s := &scan.Source{
		Dial: l.Source.Dial, Targets: l.Routes.Targets, Finish: f.finish, Log: l.Log, Now: time.Now, Left: func(k scan.Left) error { return left.key("", k) },
		Route: func(db int) (target, to int, err error) {
			route, wanted := l.Routes.To[db]
			switch {
			case wanted:
				return route.Target, route.DB, nil
			case l.Routes.To != nil:
				return -1, 0, nil
			case db > 15:
				return 0, 0, fmt.Errorf("the source has a database %d, and a namespace has 16: --map says where it goes", db)
			}
			return 0, db, nil
		},
	}
	defer p.countValues(ctx, &s.Values)()
	return p.imported(ctx, s.Run(ctx), l.Routes.Targets)
}

// leftKeys names the first keys that were left out, or have become something else.
type leftKeys struct {
	log *slog.Logger
	all bool
	mu  sync.Mutex
	n   int
}

func (l *leftKeys) key(namespace string, k scan.Left) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k.As == "" && !l.all {
		return fmt.Errorf("%w: %.200q is of the type %s. All before is kept: the same command with --leave-out goes on without such keys", errNoSuchType, k.Key, k.Type)
	}
	if l.n++; l.n > leftOutShown {
		return nil
	}
	args := []any{"key", k.Key, "type", k.Type}
	if namespace != "" {
		args = append(args, "namespace", namespace)
	}
	if k.As == "" {
		l.log.Warn("left out: no command of the source shows such a value", args...)
	} else {
		l.log.Warn("brought as another type", append(args, "as", k.As)...)
	}
	return nil
}

var errNoSuchType = errors.New("a key can't be brought")
