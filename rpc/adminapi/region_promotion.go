package adminapi

import (
	"context"
	"net/http"
	"time"
)

// PromoteRegion is the request to make the region of the metadata node that receives it active, without the active region.
type PromoteRegion struct {
	Region     string `json:"region,omitempty" maxLength:"256" doc:"If it is set, the request is refused unless the node is in this region."`
	AcceptLoss bool   `json:"accept_loss,omitempty" doc:"Required, except in a dry run. Writes that have not reached the region are lost."`
	DryRun     bool   `json:"dry_run,omitempty" doc:"Change nothing, and only report what would happen."`
}

// RegionPromotion is the result of PromoteRegion.
type RegionPromotion struct {
	Region       string          `json:"region"`
	Revision     uint64          `json:"revision" doc:"The revision at which the new history begins."`
	At           time.Time       `json:"at" doc:"When the region was promoted."`
	Repeated     bool            `json:"repeated,omitempty" doc:"An earlier request has promoted the region."`
	Refusal      string          `json:"refusal,omitempty" doc:"Only in a dry run: why the promotion would be refused now."`
	From         string          `json:"from" doc:"The node whose metadata is continued."`
	FromRevision uint64          `json:"from_revision" doc:"The revision of that metadata."`
	Groups       []PromotedGroup `json:"groups"`
	Notes        []string        `json:"notes,omitempty" doc:"What else was done."`
	Losses       []string        `json:"losses,omitempty" doc:"What is missing. The writes after a group's reached_at are listed only if a node is known to have some."`
}

// PromotedGroup is one group's part of a RegionPromotion.
type PromotedGroup struct {
	ID        uint32     `json:"id"`
	Primary   string     `json:"primary,omitempty" doc:"Absent if the group waits for a node with its data."`
	ReachedAt *time.Time `json:"reached_at,omitempty" doc:"The group has every write up to this time, by the former primary's clock. Absent if that is unknown."`
	Problem   string     `json:"problem,omitempty" doc:"Why the group doesn't take all writes, and the remedy."`
}

// PromoteRegion makes a standby region active after the loss of the active one. It needs no metadata leader, and is safe to repeat.
func (c *Client) PromoteRegion(ctx context.Context, in PromoteRegion) (RegionPromotion, error) {
	return call[RegionPromotion](ctx, c, http.MethodPost, at("/v1/regions/promote"), in)
}
