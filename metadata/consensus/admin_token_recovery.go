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

// AskedSuffix ends the name of a file beside the admin token's. It asks for an admin token, and holds the secret while the token is made.
//
// This is the way back to a lost admin token. Whoever can write to the data directory of a metadata node can do with that node, and so with the
// cluster, what an admin can. So the file needs no other proof: the node makes the token and records that in the audit, as for any other. The file
// then takes the place of the lost token's. A node that is stopped in between finds the token made, and goes on.
//
// Who asks makes an empty file, and the node alone writes the secret. So the file is the node's, also if root asked. And if somebody asks again
// meanwhile, no other secret takes the place of the one that the token is made with.
const AskedSuffix = ".asked"

// AskAdminToken asks the metadata node that has its admin token at path for a new one. The node makes it within seconds of having a leader.
func AskAdminToken(path string) error {
	f, err := os.OpenFile(path+AskedSuffix, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // which follows no link
	if errors.Is(err, fs.ErrExist) {
		return nil // somebody has asked already
	}
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		return fmt.Errorf("ask for an admin token: %w", err)
	}
	return nil
}

// recoverAdmin makes the admin token that was asked for, unless the one in the file is good.
func (n *Node) recoverAdmin(ctx context.Context, cluster *atollpb.ClusterInfo) error {
	path := n.config.AdminTokenFile
	if _, err := os.Lstat(path + AskedSuffix); cluster == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	state, err := n.Read(ctx) // a token that was revoked a moment ago isn't good
	if err != nil {
		return err
	}
	good := func(secret string) bool {
		t := state.TokenByHash(HashSecret(cluster.TokenKey, secret))
		return t.GetRole() == atollpb.Role_ROLE_ADMIN && (t.ExpiresMs == 0 || t.ExpiresMs > time.Now().UnixMilli())
	}
	if data, err := os.ReadFile(path); err == nil && good(strings.TrimSpace(string(data))) {
		n.log.Info("an admin token was asked for, and the one that is there is good", "admin_token_file", path)
		return os.Remove(path + AskedSuffix)
	}
	secret, err := adminSecret(path + AskedSuffix)
	if err != nil { // it is still empty, or who asked owns it
		secret, err = writeAdminSecret(path + AskedSuffix)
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
		err = os.Rename(path+AskedSuffix, path)
	}
	if err != nil {
		return fmt.Errorf("make the admin token that was asked for: %w", err)
	}
	n.log.Warn("made an admin token, as was asked for in the data directory", "admin_token_file", path)
	return nil
}
