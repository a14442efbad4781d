package cluster

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// MetaNodes maps a cluster address to the *Process that runs a metadata node there. Start uses it to get a join token
// from the node that --join names.
var MetaNodes sync.Map

// Invite creates a join token for this node's cluster. It waits until the metadata service has a leader.
func (p *Process) Invite(in adminapi.CreateInvite) string {
	p.T.Helper()
	token := ""
	p.RetryUntil("inviting", func(ctx context.Context) error {
		out, err := p.Admin().CreateInvite(ctx, in)
		token = out.JoinToken
		return err
	})
	return token
}

// ensureJoinToken gets a join token if the process joins a cluster and has neither a certificate nor a cluster secret.
// If the process has --node-id, the token is for that id, so that the node may come back with an empty disk.
func (p *Process) ensureJoinToken() {
	p.T.Helper()
	if _, err := os.Stat(filepath.Join(p.Dir, "tls", "node.crt")); err == nil || p.JoinToken != "" || slices.Contains(p.Args, "--cluster-secret") {
		return
	}
	joins, id := FlagValue(p.Args, "--join"), FlagValue(p.Args, "--node-id")
	host, ok := MetaNodes.Load(strings.Split(joins, ",")[0])
	if !ok {
		return
	}
	p.JoinToken = host.(*Process).Invite(adminapi.CreateInvite{Role: p.Kind, NodeID: id})
}

// FlagValue returns the value of a flag, or an empty string.
func FlagValue(args []string, flag string) string {
	if i := slices.Index(args, flag); i >= 0 && i+1 < len(args) {
		return args[i+1]
	}
	return ""
}
