package adminapi

import (
	"context"
	"net/http"
	"time"
)

// The values of AuthorityNode.Certificate, which tell which certificate authority signed a node's certificate.
const (
	AuthorityCurrent = "current"
	AuthorityNext    = "next"
	AuthorityOlder   = "older"
)

// Authority describes the cluster's certificate authority (without its private key) and the state of each node's
// certificate.
type Authority struct {
	Revision    uint64          `json:"revision"`
	Certificate AuthorityCert   `json:"certificate" doc:"the current certificate authority"`
	Next        *AuthorityCert  `json:"next,omitempty" doc:"the replacement authority; it already signs certificates, and both are trusted until the replacement is finished"`
	Unrenewed   []string        `json:"unrenewed" doc:"nodes without a certificate from next, which finishing would lock out; if next is absent, nodes that are locked out and must be invited again"`
	Nodes       []AuthorityNode `json:"nodes" doc:"the nodes, sorted by id"`
}

// AuthorityCert is the public information about a certificate authority.
type AuthorityCert struct {
	SHA256    string    `json:"sha256" doc:"SHA-256 of the DER-encoded certificate, in hexadecimal; join tokens include it" example:"9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"`
	CreatedAt time.Time `json:"created_at"`
	NotAfter  time.Time `json:"not_after" doc:"when the certificate expires"`
}

// AuthorityNode is one node with a certificate.
type AuthorityNode struct {
	ID          string   `json:"id"`
	Roles       []string `json:"roles" enum:"meta,data"`
	Certificate string   `json:"certificate" enum:"current,next,older" doc:"the authority that signed the certificate that the node last presented; older means one that is no longer trusted"`
	Removed     bool     `json:"removed,omitempty" doc:"the node is a metadata node that was removed from the cluster; its certificate stays valid until the authority is replaced"`
}

// FinishAuthority is a request to complete the rotation of the certificate authority.
type FinishAuthority struct {
	Force bool `json:"force,omitempty" doc:"finish even if that locks out nodes, which must then be invited again"`
}

// ChangedAuthority is the response to a request that begins or finishes a rotation of the certificate authority.
type ChangedAuthority struct {
	Change
	Authority Authority `json:"authority"`
}

const authorityPath = "/v1/cluster/authority"

// CertificateAuthority returns the cluster's certificate authority, and which nodes have renewed their certificates.
func (c *Client) CertificateAuthority(ctx context.Context) (Authority, error) {
	return call[Authority](ctx, c, http.MethodGet, at(authorityPath), nil)
}

// BeginCARotation starts a rotation: it creates a new certificate authority, from which every node gets a new
// certificate. Both authorities are trusted until FinishCARotation.
func (c *Client) BeginCARotation(ctx context.Context, opts ...Option) (ChangedAuthority, error) {
	return call[ChangedAuthority](ctx, c, http.MethodPost, at(authorityPath), nil, opts...)
}

// FinishCARotation completes a rotation: the cluster stops trusting the old certificate authority.
func (c *Client) FinishCARotation(ctx context.Context, in FinishAuthority, opts ...Option) (ChangedAuthority, error) {
	return call[ChangedAuthority](ctx, c, http.MethodPost, at(authorityPath+"/finish"), in, opts...)
}
