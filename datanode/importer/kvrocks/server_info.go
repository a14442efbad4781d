package kvrocks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// Default is the Kvrocks namespace of clients that log in with requirepass, or without a password.
const Default = "__namespace"

// Namespace is a namespace of the source, with the token that its clients log in with. The default namespace's token is
// requirepass, and may be empty.
type Namespace struct{ Name, Token string }

// Server describes a Kvrocks server.
type Server struct {
	Version    string
	Namespaces []Namespace // the default one last
	// Follows reports whether the server has POLLUPDATES, so that its changes can be followed.
	Follows bool
	// OwnNamespaces means that the server is a replica without repl-namespace-enabled, or one that doesn't show that
	// setting. It has all keys, but its namespaces and tokens may differ from its primary's.
	OwnNamespaces bool
	// Keys estimates the keys of all namespaces.
	Keys int64
}

// Look asks a server for its version and its namespaces. The connection must be the admin's.
func Look(ctx context.Context, c *importer.Conn) (*Server, error) {
	info, err := scan.ReadInfo(ctx, c)
	if err != nil {
		return nil, asAdmin(err)
	}
	if !info.IsKvrocks() {
		return nil, errors.New("the source is not a Kvrocks server (its INFO has no kvrocks_version): import it with a redis:// address")
	}
	if err := info.CheckReplicaLink(); err != nil {
		return nil, err
	}
	const byScan = "import it as redis://HOST:PORT with --scan"
	if clustered, err := importer.InCluster(ctx, c, info); err != nil || clustered {
		return nil, cmp.Or(err, errors.New("the source is a cluster, which has slots and no namespaces: "+byScan+" --into NAMESPACE, which reads all its nodes"))
	}
	if n, err := scan.KvrocksDatabases(ctx, c); err != nil || n > 0 {
		return nil, cmp.Or(err, fmt.Errorf("the source has %d numbered databases instead of namespaces (its redis-databases setting): %s, and choose the destination with --into or --map", n, byScan))
	}
	s := &Server{Version: info["kvrocks_version"], Keys: info.EstimatedKeyCount()}
	if s.Namespaces, err = namespacesOf(ctx, c); err != nil {
		return nil, asAdmin(err)
	}
	if info.IsReplica() {
		replicated, err := scan.Setting(ctx, c, "repl-namespace-enabled")
		if err != nil && !errors.Is(err, importer.ErrUnknown) {
			return nil, err
		}
		s.OwnNamespaces = replicated != "yes"
	}
	if s.Follows, err = canPollUpdates(ctx, c, info); err != nil {
		return nil, err
	}
	return s, nil
}

func canPollUpdates(ctx context.Context, c *importer.Conn, info scan.Info) (bool, error) {
	_, err := c.Do(ctx, "POLLUPDATES", info["sequence"], "MAX", "1", "STRICT", "FORMAT", "RAW")
	if err != nil && !importer.Refused(err) {
		return false, fmt.Errorf("POLLUPDATES: %w", err)
	}
	return err == nil, nil
}

// asAdmin adds advice to an error that was caused by not being logged in as the admin.
func asAdmin(err error) error {
	if strings.Contains(err.Error(), "NOAUTH") || strings.Contains(err.Error(), "admin") {
		return fmt.Errorf("%w: use the source's admin password (its requirepass setting)", err)
	}
	return err
}

func namespacesOf(ctx context.Context, c *importer.Conn) (all []Namespace, err error) {
	v, err := c.Do(ctx, "NAMESPACE", "GET", "*")
	if err != nil {
		return nil, fmt.Errorf("NAMESPACE GET *: %w", err)
	}
	list, _ := v.([]any)
	for i := 0; i+1 < len(list); i += 2 {
		name, _ := list[i].([]byte)
		token, _ := list[i+1].([]byte)
		all = append(all, Namespace{string(name), string(token)})
	}
	if !named(all, Default) { // old versions don't list it
		all = append(all, Namespace{Name: Default})
	}
	return all, nil
}

// process identifies the server process that a log's sequence numbers belong to.
type process struct {
	ID    string    `json:"id"` // The server's role, its primary's address and its process ID.
	Start time.Time `json:"start"`
}

// startSlack is the tolerance when comparing start times, which are derived from whole seconds of two clocks.
const startSlack = 10 * time.Second

func processOf(info map[string]string, now time.Time) process {
	uptime, _ := strconv.ParseInt(info["uptime_in_seconds"], 10, 64)
	id := strings.Join([]string{info["role"], info["master_host"], info["master_port"], info["process_id"]}, "/")
	return process{id, now.Add(-time.Duration(uptime) * time.Second).UTC().Truncate(time.Second)}
}

func (p process) same(other process) bool {
	return p.ID == other.ID && p.Start.Sub(other.Start).Abs() <= startSlack
}
