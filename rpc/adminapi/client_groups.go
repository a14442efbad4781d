package adminapi

import (
	"context"
	"fmt"
	"net/http"
)

// CreateGroup adds a group without nodes.
func (c *Client) CreateGroup(ctx context.Context, in CreateGroup, opts ...Option) (UpdatedGroup, error) {
	return call[UpdatedGroup](ctx, c, http.MethodPost, at("/v1/groups"), in, opts...)
}

// RemoveGroup removes a group that has no nodes and no namespaces.
func (c *Client) RemoveGroup(ctx context.Context, id uint32, opts ...Option) (Change, error) {
	return call[Change](ctx, c, http.MethodDelete, at(fmt.Sprintf("/v1/groups/%d", id)), nil, opts...)
}

// Groups returns the groups.
func (c *Client) Groups(ctx context.Context) (GroupList, error) {
	var last GroupList
	all, err := pages(at("/v1/groups"), func(to target) ([]Group, string, error) {
		var err error
		last, err = call[GroupList](ctx, c, http.MethodGet, to, nil)
		return last.Groups, last.Next, err
	})
	return GroupList{Revision: last.Revision, Groups: all}, err
}

// Group returns a group with the state of its members.
func (c *Client) Group(ctx context.Context, id uint32) (GroupStatus, error) {
	return call[GroupStatus](ctx, c, http.MethodGet, at(fmt.Sprintf("/v1/groups/%d", id)), nil)
}

// UpdateGroup changes a group's settings.
func (c *Client) UpdateGroup(ctx context.Context, id uint32, in UpdateGroup, opts ...Option) (UpdatedGroup, error) {
	return call[UpdatedGroup](ctx, c, http.MethodPatch, at(fmt.Sprintf("/v1/groups/%d", id)), in, opts...)
}

// Promote makes a replica of a group its primary, by a switchover or, with AcceptLoss, by a forced failover.
func (c *Client) Promote(ctx context.Context, group uint32, in Promote, opts ...Option) (PromoteReply, error) {
	return call[PromoteReply](ctx, c, http.MethodPost, at(fmt.Sprintf("/v1/groups/%d/promote", group)), in, opts...)
}
