package adminapi

import (
	"context"
	"net/http"
)

// Upgrade says which release each node runs.
type Upgrade struct {
	FormatVersion uint64        `json:"format_version" doc:"the cluster's format version"`
	Held          bool          `json:"held" doc:"the format version stays below the newest until an admin finishes the upgrade"`
	Nodes         []NodeProgram `json:"nodes" doc:"the metadata nodes, and then the data nodes; an atoll server is listed in both roles"`
}

// NodeProgram describes the program that a node runs.
type NodeProgram struct {
	ID      string `json:"id"`
	Role    string `json:"role" enum:"metadata,data"`
	Version string `json:"version,omitempty" doc:"the release; absent for a metadata node that is not live, or runs a release before 0.4.0"`
	Live    bool   `json:"live" doc:"the node answers"`
	Holds   bool   `json:"holds,omitempty" doc:"the node was started with ATOLL_UPGRADE_HOLD"`
}

// Upgrade returns the nodes' releases. A metadata node before 0.4.0 answers with CodeNotFound.
func (c *Client) Upgrade(ctx context.Context) (Upgrade, error) {
	return call[Upgrade](ctx, c, http.MethodGet, at("/v1/cluster/upgrade"), nil)
}

// FinishUpgrade raises the cluster's format version despite a hold, which can't be undone. It fails with CodeUpgradePending
// while a node is down or runs another release.
func (c *Client) FinishUpgrade(ctx context.Context, opts ...Option) (UpdatedCluster, error) {
	return call[UpdatedCluster](ctx, c, http.MethodPost, at("/v1/cluster/upgrade/finish"), nil, opts...)
}

// ServerVersion returns the release of the metadata node that answers. It needs no token, and works with every release.
func (c *Client) ServerVersion(ctx context.Context) (string, error) {
	type document struct {
		Info struct {
			Version string `json:"version"`
		} `json:"info"`
	}
	out, err := call[document](ctx, c, http.MethodGet, at("/openapi.json"), nil)
	return out.Info.Version, err
}
