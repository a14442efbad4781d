package adminapi

import (
	"context"
	"net/http"
	"time"
)

// The node roles that an invitation can grant.
const (
	InviteData   = "data"
	InviteMeta   = "meta"
	InviteServer = "server"
)

// InviteTTLMax is the longest validity of an invitation.
const InviteTTLMax = 365 * 24 * time.Hour

// Invite describes an invitation, which lets nodes join the cluster. It doesn't include the invitation's secret.
type Invite struct {
	ID        string    `json:"id" example:"5f0c9a3e7b12d846"`
	Role      string    `json:"role" enum:"data,meta,server" doc:"role of the nodes that may use the invitation; server allows any role"`
	NodeID    string    `json:"node_id,omitempty" doc:"id of the only node that may use the invitation; if absent, any new node may"`
	Group     uint32    `json:"group,omitempty" doc:"id of the group that the data nodes join; if absent, their configuration decides"`
	CreatedAt time.Time `json:"created_at"`
	ExpiresAt time.Time `json:"expires_at"`
	Uses      uint32    `json:"uses" doc:"number of nodes that have used the invitation"`
	UsesMax   uint32    `json:"uses_max"`
}

// InviteList is one page of invitations, ordered by ID. Used-up and expired invitations stay listed for a while.
type InviteList struct {
	Revision uint64   `json:"revision"`
	Invites  []Invite `json:"invites"`
	Next     string   `json:"next,omitempty" doc:"pass this as the after parameter to get the next page; empty on the last page"`
}

// CreateInvite is a request to create an invitation, which lets new nodes join the cluster.
type CreateInvite struct {
	Role   string `json:"role,omitempty" enum:"data,meta,server" doc:"role of the nodes that may use the invitation; the default is data" example:"data"`
	TTLMs  int64  `json:"ttl_ms,omitempty" minimum:"0" maximum:"31536000000" doc:"milliseconds until the invitation expires, at most a year; 0 means one hour" example:"3600000"`
	Uses   uint32 `json:"uses,omitempty" minimum:"0" maximum:"100" doc:"number of nodes that may use the invitation; 0 means one" example:"1"`
	NodeID string `json:"node_id,omitempty" doc:"id of the only node that may use the invitation; it may replace an existing node with that id" example:"data-1"`
	Group  uint32 `json:"group,omitempty" minimum:"1" maximum:"1000000" doc:"id of the group that the data nodes join; if absent, they join the group in their configuration, or group 1" example:"1"`
}

// CreatedInvite is the response to CreateInvite.
type CreatedInvite struct {
	Change
	Invite    Invite `json:"invite"`
	JoinToken string `json:"join_token,omitempty" doc:"returned only here, and in the response to a retry with the same Idempotency-Key"`
}

func invite(id string) target { return at("/v1/invites").withPathSegment("invite id", id) }

// CreateInvite makes an invitation.
func (c *Client) CreateInvite(ctx context.Context, in CreateInvite, opts ...Option) (CreatedInvite, error) {
	return call[CreatedInvite](ctx, c, http.MethodPost, at("/v1/invites"), in, opts...)
}

// Invites returns the invitations.
func (c *Client) Invites(ctx context.Context) ([]Invite, error) {
	return pages(at("/v1/invites"), func(to target) ([]Invite, string, error) {
		list, err := call[InviteList](ctx, c, http.MethodGet, to, nil)
		return list.Invites, list.Next, err
	})
}

// DeleteInvite revokes an invitation. Nodes that have already used it stay in the cluster.
func (c *Client) DeleteInvite(ctx context.Context, id string, opts ...Option) (Change, error) {
	return call[Change](ctx, c, http.MethodDelete, invite(id), nil, opts...)
}
