package transfer

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// newNamespacesEvery is how often an export of all namespaces looks for new ones.
const newNamespacesEvery = 5 * time.Second

// followAll follows the namespaces of a set, and those that are created meanwhile, until all their exports have ended.
func (l *liveExport) followAll(ctx context.Context, set datanode.ExportSet) error {
	ended := make(chan error)
	go func() { ended <- set.Run(ctx) }()
	ticker := time.NewTicker(newNamespacesEvery)
	defer ticker.Stop()
	var outcome error // An interrupt or a takeover.
	var failures []error
	for running := 1; running > 0; {
		select {
		case err := <-ended:
			running--
			if errors.Is(err, datanode.ErrExportSuperseded) || ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
				outcome = err
			} else {
				failures = append(failures, err)
			}
		case <-ticker.C:
			for _, n := range l.addNewNamespaces(ctx) {
				running++
				go func() { ended <- l.followNew(ctx, n) }()
			}
		}
	}
	if len(failures) > 0 {
		return errors.Join(failures...)
	}
	return outcome
}

func (l *liveExport) addNewNamespaces(ctx context.Context) (added []*exportedNamespace) {
	if !l.begun.Load() || ctx.Err() != nil {
		return nil
	}
	routes, err := l.findNewRoutes(ctx)
	if err != nil {
		l.log.Warn("can't export a new namespace", "err", err)
	}
	for _, route := range routes {
		added = append(added, l.add(route))
	}
	return added
}

// followNew replaces nothing, because nobody has seen the plan. If the export is refused, atoll status reports it as stalled.
func (l *liveExport) followNew(ctx context.Context, n *exportedNamespace) error {
	n.export.Replace = false
	l.watch(ctx, n)
	_, err := n.export.Run(ctx)
	n.source.watch.stop()
	if ctx.Err() == nil && !errors.Is(err, datanode.ErrExportSuperseded) {
		l.log.Error("a new namespace isn't exported", "err", err)
	}
	return err
}

// findNewRoutes returns the routes of the namespaces that an export of all namespaces doesn't have yet. An error about one
// doesn't keep the others from being returned.
func (l *liveExport) findNewRoutes(ctx context.Context) ([]exportRoute, error) {
	list, err := l.listNamespaces(ctx)
	if err != nil {
		return nil, err
	}
	list = slices.DeleteFunc(list, func(listed adminapi.Namespace) bool {
		return slices.ContainsFunc(l.namespaces, func(n *exportedNamespace) bool { return n.id == listed.ID })
	})
	var routes []exportRoute
	for _, listed := range list {
		route, failure := l.routeListed(ctx, []adminapi.Namespace{listed})
		if failure == nil {
			routes = append(routes, route...)
		}
		err = errors.Join(err, failure)
	}
	return routes, err
}
