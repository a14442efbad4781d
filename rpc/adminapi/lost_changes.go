package adminapi

import (
	"context"
	"net/http"
)

// LostChanges lists the changes of the metadata that a region's promotion has lost, as far as nodes have returned with them.
type LostChanges struct {
	Changes    []string `json:"changes" doc:"descriptions for people; at most 200"`
	Incomplete bool     `json:"incomplete,omitempty" doc:"there were more, which only the logs of the metadata nodes have"`
}

// DismissedChanges is the response to DismissLostChanges.
type DismissedChanges struct {
	Change
	LostChanges
}

const lostChangesPath = "/v1/regions/lost-changes"

// LostChanges returns the lost changes that have not been dismissed.
func (c *Client) LostChanges(ctx context.Context) (LostChanges, error) {
	return call[LostChanges](ctx, c, http.MethodGet, at(lostChangesPath), nil)
}

// DismissLostChanges empties the list of lost changes, and returns what it had.
func (c *Client) DismissLostChanges(ctx context.Context, opts ...Option) (DismissedChanges, error) {
	return call[DismissedChanges](ctx, c, http.MethodDelete, at(lostChangesPath), nil, opts...)
}
