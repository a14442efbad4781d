package transfer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// exportRoute says where in the target a namespace goes.
type exportRoute struct {
	name string
	id   uint64 // Only known if all namespaces are exported.
	// into is the namespace of a Kvrocks that the export has chosen. It is empty if the password alone decides.
	into      string
	to        importer.Address
	create    func(context.Context) (importer.Address, error) // Nil unless that namespace is missing.
	databases map[int]int                                     // The target's databases by the namespace's, or nil.
}

// describePlace continues the description of a server.
func (r exportRoute) describePlace() string {
	text := ""
	if r.into != "" {
		text = ", namespace " + adminapi.Escape(r.into)
	}
	for _, db := range slices.Sorted(maps.Values(r.databases)) {
		text += fmt.Sprint(", database ", db)
	}
	return text
}

// targetName names the target in atoll status.
func (r exportRoute) targetName() string { return r.to.Host + r.describePlace() }

// exportsAll reports whether the command names no namespace.
func (l *liveExport) exportsAll() bool { return len(l.names) == 0 && len(l.flags.routes) == 0 }

// chooseRoutes reads the arguments, --map and --rename, and finds the place of each namespace in the target.
func (l *liveExport) chooseRoutes(ctx context.Context) ([]exportRoute, error) {
	f := l.flags
	switch {
	case len(f.renames) > 0 && !l.kvrocks:
		return nil, errors.New("--rename works only with a kvrocks:// target")
	case len(f.renames) > 0 && len(f.routes) > 0:
		return nil, errors.New("--map already selects and renames namespaces, and can't be combined with --rename")
	case l.exportsAll() && !l.kvrocks:
		return nil, errors.New("name the namespace to export, or give --map; only a kvrocks:// target takes all namespaces")
	case l.exportsAll():
		return l.routeAll(ctx)
	}
	routes, err := l.routeMapped()
	if err != nil {
		return nil, err
	}
	if len(l.names) > 0 {
		if routes, err = l.selectNamed(routes); err != nil {
			return nil, err
		}
	}
	return routes, l.locate(ctx, routes)
}

// routeMapped returns the routes of --map or --rename.
func (l *liveExport) routeMapped() (routes []exportRoute, err error) {
	if l.kvrocks {
		flag, pairs := "--map", l.flags.routes
		if len(pairs) == 0 {
			flag, pairs = "--rename", l.flags.renames
		}
		for _, pair := range pairs {
			i := strings.LastIndexByte(pair, '=') // Kvrocks allows "=" in a name, and Atoll doesn't.
			route := exportRoute{name: pair[i+1:], into: pair[:max(i, 0)]}
			if route.into == "" || route.name == "" || slices.ContainsFunc(routes, func(r exportRoute) bool { return r.name == route.name }) {
				return nil, fmt.Errorf("%s %s: expected OLD=NEW, where OLD is the namespace in Kvrocks, with each namespace named at most once", flag, pair)
			}
			routes = append(routes, route)
		}
		return routes, nil
	}
	names, to, err := parseDatabaseMap(l.flags.routes)
	for _, name := range names {
		routes = append(routes, exportRoute{name: name, databases: map[int]int{}})
	}
	for db, route := range to {
		routes[route.Target].databases[route.DB] = db
	}
	return routes, err
}

// selectNamed returns the routes of the arguments.
func (l *liveExport) selectNamed(mapped []exportRoute) (routes []exportRoute, err error) {
	for _, name := range l.names {
		hasName := func(r exportRoute) bool { return r.name == name }
		i := slices.IndexFunc(mapped, hasName)
		switch {
		case slices.ContainsFunc(routes, hasName):
			return nil, fmt.Errorf("the namespace %s is named twice", adminapi.Escape(name))
		case i >= 0:
			routes = append(routes, mapped[i])
		case len(l.flags.routes) > 0:
			return nil, fmt.Errorf("--map doesn't name the namespace %s", adminapi.Escape(name))
		default:
			routes = append(routes, exportRoute{name: name})
		}
	}
	return routes, nil
}

func (l *liveExport) routeAll(ctx context.Context) ([]exportRoute, error) {
	list, err := l.listNamespaces(ctx)
	if err != nil {
		return nil, err
	}
	renamed, err := l.routeMapped()
	if err != nil {
		return nil, err
	}
	for _, route := range renamed {
		if !slices.ContainsFunc(list, func(n adminapi.Namespace) bool { return n.Name == route.name }) {
			return nil, fmt.Errorf("--rename %s=%s: there is no namespace %[2]s", adminapi.Escape(route.into), adminapi.Escape(route.name))
		}
	}
	routes, err := l.routeListed(ctx, list)
	if err == nil && len(routes) == 0 {
		return nil, errors.New("there are no namespaces, and no keys in the default namespace")
	}
	return routes, err
}

// listNamespaces omits the deleted namespaces.
func (l *liveExport) listNamespaces(ctx context.Context) ([]adminapi.Namespace, error) {
	list, err := l.admin.Namespaces(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the namespaces, which needs an admin token: %w", err)
	}
	return slices.DeleteFunc(list, func(n adminapi.Namespace) bool { return n.State == adminapi.StateInGrace }), nil
}

// routeListed returns the routes for namespaces of the cluster. As in an import, the default namespace only counts if it is in use.
func (l *liveExport) routeListed(ctx context.Context, list []adminapi.Namespace) (routes []exportRoute, err error) {
	renamed, err := l.routeMapped()
	if err != nil {
		return nil, err
	}
	for _, n := range list {
		route := exportRoute{name: n.Name}
		if i := slices.IndexFunc(renamed, func(r exportRoute) bool { return r.name == n.Name }); i >= 0 {
			route = renamed[i]
		} else if n.Name == defaultNamespace {
			if used, err := l.usesDefault(ctx); err != nil {
				return nil, err
			} else if !used {
				continue
			}
		}
		route.id = n.ID
		routes = append(routes, route)
	}
	if len(routes) == 0 {
		return nil, nil
	}
	return routes, l.locate(ctx, routes)
}

// usesDefault reports whether the default namespace has keys, or an unfinished export in the target's default namespace.
func (l *liveExport) usesDefault(ctx context.Context) (used bool, err error) {
	err = importer.ForEachShard(ctx, l.defaultSource.dial, func(_ importer.Shard, c *importer.Conn) error {
		keys, _, err := countKeys(ctx, c)
		used = used || keys > 0
		return err
	})
	if err != nil || used {
		return used, err
	}
	unfinished, err := l.findExport(ctx, l.defaultSource, map[string]string{defaultNamespace: l.to.Password})
	return unfinished != "", err
}
