package console

import (
	"net/http"

	"github.com/atolldb/atoll/internal/admin/clienturl"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// clientAddress is where Redis clients reach a namespace.
type clientAddress struct {
	clienturl.Address
	Missing bool // The cluster has no client-url, so Address is a placeholder.
	Cluster bool // The namespace is in cluster mode.
}

func clientAddressOf(n adminapi.Namespace) clientAddress {
	address, err := clienturl.Parse(n.ClientURL)
	if err != nil {
		address = clienturl.Placeholder()
	}
	return clientAddress{Address: address, Missing: err != nil, Cluster: n.ClusterMode}
}

func showConnect(r *request) error {
	r.Title = "Connect"
	render(r, http.StatusOK, "connect", clientAddressOf(*r.Namespace))
	return nil
}

type secretPage struct {
	Token      adminapi.CreatedToken
	Address    clientAddress
	Connection string // A URL for Redis clients. It is empty for a token that is only for the API.
	Warning    string
}

// showSecret shows a new token. It is the response to the form itself, so that the secret is stored nowhere.
func showSecret(r *request, title string, n adminapi.Namespace, token adminapi.CreatedToken, change adminapi.Change) {
	page := secretPage{Token: token, Address: clientAddressOf(n), Warning: lagWarning(change)}
	if token.Role != "viewer" && token.Role != "operator" {
		page.Connection = page.Address.WithCredentials(token.User, token.Secret)
	}
	r.Title, r.Tab, r.Name, r.Namespace = title, "tokens", n.Name, &n
	render(r, http.StatusOK, "secret", page)
}
