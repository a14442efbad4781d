package server

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/metadata"
	"github.com/atolldb/atoll/rpc/mtls"
)

// joinTokenHint returns the advice that is appended to the errors of a node that needs a join token.
func (n *node) joinTokenHint() string {
	role := ""
	switch {
	case len(n.roles) > 1:
		role = " --role server"
	case slices.Contains(n.roles, mtls.Meta):
		role = " --role meta"
	}
	return fmt.Sprintf("create a join token with `atoll node invite%s`, adding `--for %s` if a node with this id has lost its disk, "+
		"and pass it to this node as --join-token (ATOLL_JOIN_TOKEN) or --join-token-file", role, n.dir.NodeID)
}

// loadIdentity loads the process's cluster certificate. If the process must first obtain a certificate with a join token,
// loadIdentity sets n.invitation. With a cluster secret, it sets n.needsJoin instead. A metadata node that starts a new
// cluster, or that stores the cluster's CA, signs its own certificate.
func (n *node) loadIdentity(meta, data bool) error {
	dir, err := n.dir.EnsureSubdir("tls")
	if err != nil {
		return err
	}
	if n.identity, err = mtls.OpenIdentityOn(n.config.Machine, dir); err != nil {
		return err
	}
	if meta {
		n.roles = append(n.roles, mtls.Meta)
	}
	if data {
		n.roles = append(n.roles, mtls.Data)
	}
	if meta && len(n.config.List("join")) == 0 {
		return nil
	}
	if n.secret != nil {
		n.needsJoin = n.enrollReason(mtls.JoinToken{}, false) != "" || meta && !metaBegun(n.config)
		return nil
	}
	token, given, err := n.joinToken()
	if err != nil {
		return err
	}
	stale := given && n.identity.IsPredecessorCA(token.CA)
	given = given && !stale // Ignore a token from before the CA was rotated.
	reason := n.enrollReason(token, given)
	// A metadata node that lost its directory can rejoin with a new join token.
	emptied := given && meta && !metaBegun(n.config)
	if authority, err := n.identity.StoredAuthority(); err != nil || meta && authority != nil && !emptied && !(given && n.tokenNamesOtherCA(token)) {
		return err
	}
	if reason == "" && emptied {
		n.emptied, reason = true, "this node's metadata directory is empty"
	}
	switch {
	case reason == "":
		return nil
	case stale:
		return fmt.Errorf("--join-token: %s, and the cluster's certificate authority was replaced after the token was made: %s", reason, n.joinTokenHint())
	case !given:
		return fmt.Errorf("--join: %s: %s", reason, n.joinTokenHint())
	}
	n.invitation = &mtls.Invitation{Token: token, Addrs: n.config.List("join"), NodeID: n.dir.NodeID, Roles: n.roles}
	if own, ok := n.identity.OwnName(); ok && (meta || !n.config.Bool("discard-data")) {
		n.invitation.ClusterID = own.ClusterID
	}
	return nil
}

// metaBegun reports whether the metadata directory has ever been part of a cluster.
func metaBegun(c *config.Config) bool {
	dir := filepath.Join(c.Text("data-dir"), "meta")
	begun := false
	err := c.Machine.Access(machine.Reads, dir, func() error {
		begun = metadata.Begun(dir)
		return nil
	})
	return begun || err != nil
}

// joinToken returns the token from join-token or join-token-file, if there is one.
func (n *node) joinToken() (t mtls.JoinToken, given bool, err error) {
	text, from := strings.TrimSpace(n.config.Text("join-token")), "join-token"
	if file := n.config.Text("join-token-file"); text == "" && file != "" {
		from = "join-token-file"
		data, err := config.ReadText(file)
		if _, joined := n.identity.OwnName(); err != nil && !joined {
			return t, false, config.KeyError(from, err)
		}
		text = strings.TrimSpace(string(data)) // The file may have been deleted after the node joined.
	}
	if text == "" {
		return t, false, nil
	}
	if t, err = mtls.ParseJoinToken(text); err != nil {
		return t, false, config.KeyError(from, err)
	}
	return t, true, nil
}

// fallbackToken returns the token in join-token-file, if the join-token setting holds a different token.
func (n *node) fallbackToken() (t mtls.JoinToken, ok bool) {
	data, err := config.ReadText(n.config.Text("join-token-file"))
	if err != nil || n.config.Text("join-token") == "" {
		return t, false
	}
	t, err = mtls.ParseJoinToken(strings.TrimSpace(string(data)))
	return t, err == nil && t != n.invitation.Token
}

// tokenNamesOtherCA reports whether a join token names a different CA than the process's certificate does. Either the token is
// for another cluster, or the CA was rotated while the process was down. The attempt to join with the token shows
// which.
func (n *node) tokenNamesOtherCA(t mtls.JoinToken) bool {
	authority := n.identity.CACertificate()
	return authority != nil && sha256.Sum256(authority) != t.CA
}

// enrollReason returns why the process must obtain a new certificate with a join token, or "" if it need not.
func (n *node) enrollReason(t mtls.JoinToken, given bool) string {
	own, ok := n.identity.OwnName()
	switch {
	case !ok:
		return "this node has no cluster certificate yet"
	case given && n.tokenNamesOtherCA(t):
		return "this node's certificate is from a different certificate authority than the join token"
	case n.identity.NotAfter().Before(time.Now()):
		return fmt.Sprintf("this node's certificate expired at %s", n.identity.NotAfter().UTC().Format(time.RFC3339))
	case slices.ContainsFunc(n.roles, func(r mtls.Role) bool { return !own.Has(r) }):
		return "this node's certificate was issued for a different node role"
	}
	return ""
}

// enroll obtains a cluster certificate with the cluster secret, or with the join token in n.invitation. It does nothing
// if the node needs none, or after an earlier call has succeeded.
func (n *node) enroll(ctx context.Context) error {
	if n.needsJoin {
		err := n.bootstrap.Join(ctx)
		n.needsJoin = err != nil
		return err
	}
	if n.invitation == nil {
		return nil
	}
	err := n.identity.Enroll(ctx, *n.invitation, n.log)
	if errors.Is(err, mtls.ErrRefused) || errors.Is(err, mtls.ErrForeign) {
		// The environment may still have a used token, while the file has a new one.
		if other, ok := n.fallbackToken(); ok {
			n.log.Warn("the join token was rejected: trying the one in join-token-file", "err", err)
			n.invitation.Token = other
			err = n.identity.Enroll(ctx, *n.invitation, n.log)
		}
	}
	if errors.Is(err, mtls.ErrOtherCluster) {
		hint := "start it with --discard-data to discard its data"
		if slices.Contains(n.roles, mtls.Meta) {
			hint = "use an empty directory"
		}
		return fmt.Errorf("--join-token: the data directory belongs to another cluster than the token: %s (%w)", hint, err)
	}
	// The certificate is still valid, and the cluster decides whether the node may rejoin.
	if n.emptied && errors.Is(err, mtls.ErrRefused) {
		n.log.Warn("the join token was rejected: joining with this node's existing certificate", "err", err)
		err = nil
	}
	if err != nil {
		return err
	}
	n.invitation = nil
	return nil
}
