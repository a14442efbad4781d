package adminapi

import (
	"context"
	"net/http"
)

// SortPressure orders namespaces by how much attention they need: first those whose commands are being refused or
// delayed, then those nearest to a limit, then the busiest.
const SortPressure = "pressure"

// SortBytes puts the largest namespaces first.
const SortBytes = "bytes"

// SortGroup orders namespaces by their group, and then by name. One with shards in several groups is listed with the lowest.
const SortGroup = "group"

// NamespaceQuery selects one page of namespaces. The zero value of a field selects the default.
type NamespaceQuery struct {
	Search string   // A part of the name.
	Labels []string // Each has the form key=value.
	State  string   // Empty for all that are not deleted.
	Sort   string   // Empty for the order of names. SortPressure, SortBytes and LoadSorts have only one page.
	After  string
	Limit  int
}

// NamespacePage returns one page of namespaces with their usage.
func (c *Client) NamespacePage(ctx context.Context, in NamespaceQuery) (NamespaceList, error) {
	q := withoutEmpty(map[string]string{"search": in.Search, "state": in.State, "sort": in.Sort, "after": in.After, "limit": numeral(uint64(in.Limit)), "usage": "true"})
	q["label"] = in.Labels
	return call[NamespaceList](ctx, c, http.MethodGet, at("/v1/namespaces?"+q.Encode()), nil)
}
