package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atolldb/atoll/cmd/atoll/internal/bootstrap"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/atolldb/atoll/rpc/mtls"
)

// clusterSecret validates the settings of a declarative bootstrap. It returns nil if the node has no cluster secret.
func clusterSecret(c *config.Config) (*mtls.ClusterSecret, error) {
	text, err := c.Secret("cluster-secret")
	if err != nil {
		return nil, err
	}
	expect, join := int(c.Int("bootstrap-expect")), c.List("join")
	distinct := len(slices.Compact(slices.Sorted(slices.Values(join))))
	switch {
	case expect%2 == 0 && expect > 0:
		return nil, config.KeyError("bootstrap-expect", fmt.Errorf("%d is even: an even number of metadata nodes tolerates no more failures than the next lower odd number, so use 1, 3 or 5", expect))
	case text == "" && expect > 0:
		return nil, config.KeyError("bootstrap-expect", errors.New("it needs --cluster-secret or --cluster-secret-file"))
	case text == "":
		return nil, nil
	case distinct != len(join):
		return nil, config.KeyError("join", errors.New("the same address is listed twice"))
	case len(join) < expect:
		return nil, config.KeyError("bootstrap-expect", fmt.Errorf("it is %d, but --join has %d addresses: list all metadata nodes, this one included", expect, len(join)))
	case len(join) == 0: // Such a node would found a second cluster after it has lost its disk.
		return nil, config.KeyError("cluster-secret", errors.New("it needs --join with the addresses of the metadata nodes"))
	case c.Text("node-id") == "":
		return nil, config.KeyError("cluster-secret", errors.New("it needs --node-id, so that the node keeps its id when it loses its disk"))
	}
	secret, err := mtls.NewClusterSecret(strings.TrimSpace(text))
	if err != nil {
		key := "cluster-secret"
		if c.Text(key) == "" {
			key += "-file"
		}
		return nil, config.KeyError(key, fmt.Errorf("%w; atoll cluster secret generates one", err))
	}
	secret.Machine = c.Machine
	return secret, nil
}

// founderCount returns how many empty metadata nodes found a cluster with these settings, or 0 if they never do. All nodes in join
// take part, even if the list has grown beyond bootstrap-expect.
func founderCount(c *config.Config) int {
	if c.Int("bootstrap-expect") == 0 {
		return 0
	}
	return len(c.List("join"))
}

// foundersAtNextStart is founderCount for the config file as it is now. A running member never founds a cluster, so an edit
// of the file needs no restart to count.
func (n *node) foundersAtNextStart() int {
	if founderCount(n.config) == 0 {
		return 0
	}
	next, err := n.config.Reread()
	if err == nil && len(next.List("join")) == 0 {
		err = errors.New("without join, the node would found a cluster by itself after losing its disk")
	}
	if err != nil {
		n.log.Warn("the changed configuration is ignored, and bootstrap-expect still limits the number of metadata nodes", "err", err)
		return founderCount(n.config)
	}
	return founderCount(next)
}

// firstAdminToken returns the content of admin-token-file, or "" if that key is not set.
func firstAdminToken(c *config.Config) (string, error) {
	token, err := c.ReadSecretFile("admin-token-file")
	switch {
	case token == "":
		return "", err
	case len(token) < adminapi.SecretBytesMin || len(token) > adminapi.SecretBytesMax:
		err = fmt.Errorf("the token has %d bytes: expected %d to %d", len(token), adminapi.SecretBytesMin, adminapi.SecretBytesMax)
	case strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
		err = errors.New("the token must be one line of ASCII characters without spaces")
	default:
		return token, nil
	}
	return "", config.KeyError("admin-token-file", err)
}

// storeAdminToken copies the first admin token into a data directory that belongs to no cluster yet. The founder of a
// cluster uses the token that it finds there, and so do the operator's commands on every metadata node.
func (n *node) storeAdminToken(token string) error {
	// A node that has lost only its metadata directory still has its certificate, and may have a newer token.
	if _, member := n.identity.OwnName(); token == "" || member || metaBegun(n.config) {
		return nil
	}
	if err := atomicfile.WriteOn(n.config.Machine, filepath.Join(n.dir.Path, datadir.AdminTokenFile), []byte(token+"\n")); err != nil {
		return fmt.Errorf("store the admin token: %w", err)
	}
	return nil
}

// startBootstrap starts to answer the bootstrap requests of other nodes, and checks that the data directory belongs to
// the peers' cluster. It does nothing without a cluster secret.
func (n *node) startBootstrap(ctx context.Context, meta bool) error {
	if n.secret == nil {
		return nil
	}
	c := n.config
	b := bootstrap.Config{
		Secret: n.secret, Peers: c.List("join"), Expect: int(c.Int("bootstrap-expect")),
		NodeID: n.dir.NodeID, Region: c.Text("region"), Roles: n.roles, Identity: n.identity,
		TimeoutScale: rpc.TimeoutScale(c.Int("timeout-scale")), Log: n.log,
	}
	if slices.Contains(n.roles, mtls.Data) {
		b.Group, b.AnyCluster = uint32(c.Int("group")), !meta && c.Bool("discard-data")
	}
	n.bootstrap = bootstrap.New(b)
	n.background.Go(func() { n.bootstrap.Serve(ctx, n.mux.BootstrapListener()) })
	return n.bootstrap.CheckPeers(ctx)
}
