package transfer

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// kvrocksTarget is what a password shows of the namespaces of an export's target.
type kvrocksTarget struct {
	// tokens has the token of each namespace, including the default one. It is nil unless the server is a Kvrocks that has
	// namespaces or can get some, and the password is its requirepass.
	tokens map[string]string
	// unlisted means that the password is the requirepass of a Kvrocks that doesn't list its namespaces.
	unlisted bool
}

func lookAtKvrocks(ctx context.Context, to importer.Address) (k kvrocksTarget, err error) {
	conn, err := to.Dial(ctx)
	if err != nil {
		return k, fmt.Errorf("connect to the target: %w", err)
	}
	defer func() { _ = conn.Close() }()
	info, err := scan.ReadInfo(ctx, conn)
	if err != nil {
		return k, fmt.Errorf("inspect the target: %w", err)
	}
	if !info.IsKvrocks() || to.Password == "" || info["cluster_enabled"] == "1" {
		return k, nil
	}
	needsAdmin := func(err error) bool { return importer.Refused(err) && strings.Contains(err.Error(), "admin") }
	reply, err := conn.Do(ctx, "NAMESPACE", "GET", "*")
	switch {
	case needsAdmin(err):
		return k, nil
	case importer.Refused(err):
		_, err = conn.Do(ctx, "CONFIG", "GET", "port")
		k.unlisted = !needsAdmin(err)
		return k, nil
	case err != nil:
		return k, fmt.Errorf("list the target's namespaces: %w", err)
	}
	k.tokens = map[string]string{defaultNamespace: to.Password}
	list, _ := reply.([]any)
	for pair := range slices.Chunk(list, 2) {
		name, _ := pair[0].([]byte)
		token, _ := pair[len(pair)-1].([]byte)
		k.tokens[string(name)] = string(token)
	}
	return k, nil
}

// inNamespace returns the address of the Kvrocks' namespace that has a token.
func (l *liveExport) inNamespace(token string) importer.Address {
	to := l.to
	to.User = ""
	to.Password = token
	return to
}

// findExport returns the first of a Kvrocks' namespaces that holds an unfinished export of source, or "". It takes their tokens by name.
func (l *liveExport) findExport(ctx context.Context, source *destination, tokens map[string]string) (string, error) {
	names := slices.Sorted(maps.Keys(tokens))
	var targets []importer.Address
	for _, name := range names {
		targets = append(targets, l.inNamespace(tokens[name]))
	}
	export := datanode.ExportConfig{Dial: source.dial}
	i, err := export.FindUnfinished(ctx, targets)
	if i < 0 {
		return "", err
	}
	return names[i], nil
}

// locate gives each route its address. The requirepass of a Kvrocks logs in to its default namespace, which is rarely the one that
// is meant, so the export looks up the token of the right one.
func (l *liveExport) locate(ctx context.Context, routes []exportRoute) error {
	target, err := lookAtKvrocks(ctx, l.to)
	if err != nil {
		return err
	}
	if target.tokens == nil {
		return l.locateByPassword(routes, target)
	}
	sources := map[string]string{}
	for _, n := range l.namespaces {
		sources[n.into] = n.name
	}
	for i := range routes {
		r := &routes[i]
		if err := l.chooseNamespace(ctx, r, target.tokens); err != nil {
			return err
		}
		if other, taken := sources[r.into]; taken && other != r.name && r.databases == nil { // A name may be used again.
			return fmt.Errorf("the namespaces %s and %s would both go into %s", adminapi.Escape(other), adminapi.Escape(r.name), adminapi.Escape(r.into))
		}
		sources[r.into] = r.name
		r.to = l.inNamespace(cmp.Or(target.tokens[r.into], l.to.Password))
	}
	return nil
}

// chooseNamespace decides what becomes of a route whose namespace the Kvrocks may lack. An unfinished export stays where it is, also
// after the namespace was renamed.
func (l *liveExport) chooseNamespace(ctx context.Context, r *exportRoute, tokens map[string]string) error {
	named := r.into != ""
	r.into = cmp.Or(r.into, r.name)
	if _, exists := tokens[r.into]; exists {
		return nil
	}
	unfinished := ""
	if !named {
		source := l.newSource(r.name)
		defer source.close(ctx)
		var err error
		if unfinished, err = l.findExport(ctx, source, tokens); err != nil {
			return err
		}
	}
	switch {
	case unfinished != "":
		r.into = unfinished
	case l.kvrocks:
		into := r.into
		r.create = func(ctx context.Context) (importer.Address, error) { return l.createInKvrocks(ctx, into) }
	case l.flags.replace && len(tokens) > 1:
		return fmt.Errorf("the target is a Kvrocks without a namespace %s, so nothing was written: give its address as kvrocks:// to create that, "+
			"and add --map %s=%[1]s to replace its default namespace instead", adminapi.Escape(r.name), defaultNamespace)
	default:
		r.into = defaultNamespace
	}
	return nil
}

// locateByPassword serves a target in which the export can't choose a namespace.
func (l *liveExport) locateByPassword(routes []exportRoute, target kvrocksTarget) error {
	choosesNamespace := routes[0].into != "" && routes[0].into != defaultNamespace
	switch {
	case target.unlisted && (l.kvrocks || l.flags.replace) && routes[0].into != defaultNamespace:
		return fmt.Errorf("the target is a Kvrocks that refuses NAMESPACE GET, so nothing was written: give the token of its namespace as the password, "+
			"or use kvrocks:// with --map %s=%s for its default namespace", defaultNamespace, adminapi.Escape(routes[0].name))
	case routes[0].databases == nil && (len(routes) > 1 || choosesNamespace || l.exportsAll() && routes[0].name != defaultNamespace):
		return errors.New("the target can take only one namespace at this address: give a Kvrocks' requirepass as the password, " +
			"or give each namespace a database of a Redis with --map")
	}
	for i := range routes {
		routes[i].to = l.to
	}
	return nil
}

// createInKvrocks adds a namespace with a new token, since Atoll has only the hashes of its own.
func (l *liveExport) createInKvrocks(ctx context.Context, name string) (importer.Address, error) {
	to := l.inNamespace(rand.Text())
	conn, err := l.to.Dial(ctx)
	if err != nil {
		return to, fmt.Errorf("connect to the target: %w", err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := conn.Do(ctx, "NAMESPACE", "ADD", name, to.Password); err != nil {
		return to, fmt.Errorf("create the namespace in the target: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(l.Stdout, "The target has a new namespace %s with a token of its own. There, NAMESPACE GET shows that token, and NAMESPACE SET replaces it.\n", adminapi.Escape(name))
	return to, nil
}
