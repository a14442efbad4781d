package consensus

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// AskedSuffix is appended to the admin token file's name to form the name of the request file. Creating that file
// requests a new admin token, which is how an operator recovers from losing the token.
//
// Anyone who can write to a metadata node's data directory already controls the cluster, so the request needs no other
// authentication. The node writes a secret to the request file, creates the token (which is audited as usual), and
// renames the request file to the token file. If the node is restarted in between, it finds the secret and continues.
//
// The requester creates only an empty file, and the node writes the secret. That way the node's user owns the result
// even if root made the request, and a second request can't overwrite the secret of a token that is being created.
const AskedSuffix = ".asked"

// AskAdminToken requests a new admin token from the metadata node whose token file is at path. The node creates the
// token within seconds once the cluster has a leader.
func AskAdminToken(path string) error {
	f, err := os.OpenFile(path+AskedSuffix, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // O_EXCL doesn't follow symlinks
	if errors.Is(err, fs.ErrExist) {
		return nil // a request is already pending
	}
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		return fmt.Errorf("the request for an admin token failed: %w", err)
	}
	return nil
}

// recoverAdminToken serves a pending request for an admin token. It creates no new token if the one in the token file is
// still valid.
func (n *Node) recoverAdminToken(ctx context.Context, cluster *atollpb.ClusterInfo) error {
	path := n.config.AdminTokenFile
	if _, err := n.config.Machine.Lstat(path + AskedSuffix); cluster == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	state, err := n.Read(ctx) // linearizable, so that a recent revocation is seen
	if err != nil {
		return err
	}
	good := func(secret string) bool {
		t := state.TokenByHash(HashSecret(cluster.TokenKey, secret))
		return t.GetRole() == atollpb.Role_ROLE_ADMIN && (t.ExpiresMs == 0 || t.ExpiresMs > time.Now().UnixMilli())
	}
	if data, err := n.config.Machine.ReadFile(path); err == nil && good(strings.TrimSpace(string(data))) {
		n.log.Info("an admin token was asked for, and the one that is there is good", "admin_token_file", path)
		return n.config.Machine.Remove(path + AskedSuffix)
	}
	secret, err := adminSecret(n.config.Machine, path+AskedSuffix)
	if err != nil { // The request file has no secret yet, or it is unreadable because the requesting user owns it.
		secret, err = writeAdminSecret(n.config.Machine, path+AskedSuffix)
	}
	if err != nil {
		return err
	}
	if !good(secret) {
		_, err = n.Propose(ctx, &raftfsm.CreateToken{NamespaceID: cluster.DefaultNamespaceId, Token: raftfsm.NewToken{
			ID: newID(), Hash: HashSecret(cluster.TokenKey, secret), Role: atollpb.Role_ROLE_ADMIN, Label: "recovered",
		}}, ProposeOptions{Actor: n.config.NodeID})
	}
	if err == nil {
		err = n.config.Machine.Rename(path+AskedSuffix, path)
	}
	if err != nil {
		return fmt.Errorf("create the requested admin token: %w", err)
	}
	n.log.Warn("made an admin token, as was asked for in the data directory", "admin_token_file", path)
	return nil
}
