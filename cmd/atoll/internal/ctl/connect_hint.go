package ctl

import (
	"context"
	"fmt"

	"github.com/atolldb/atoll/internal/admin/clienturl"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// printConnectHint tells a user at a terminal how Redis clients connect with a new token.
func (a *adminCall) printConnectHint(ctx context.Context, token adminapi.Token) {
	if a.Terminal() == nil || token.Role == "viewer" || token.Role == "operator" { // These roles are only for the admin API.
		return
	}
	if n, err := a.client.Namespace(ctx, token.Namespace); err == nil { // The token exists, so the command must not fail for a hint.
		fmt.Fprintln(a.Stderr, connectHint(n, token))
	}
}

// connectHint says how to connect with a new token. It has a placeholder for the secret, which belongs on stdout alone.
func connectHint(n adminapi.Namespace, token adminapi.Token) string {
	address, err := clienturl.Parse(n.ClientURL)
	flags, note := "-u", ""
	if err != nil {
		address, note = clienturl.Placeholder(), "\nTo have the cluster's address shown here and in the console, set client-url on the metadata nodes."
	}
	if n.ClusterMode {
		flags = "-c -u"
	}
	return fmt.Sprintf("The token is shown only once. Redis clients connect with it: redis-cli %s %s%s", flags, address.WithCredentials(token.User, "TOKEN"), note)
}
