package adminapi

import (
	"context"
	"net/http"
)

// RecoverMetadata is the request to continue from the newest metadata that any node has.
type RecoverMetadata struct {
	From       string `json:"from,omitempty" doc:"The id of a node whose branch of the metadata is continued, or service for the branch of the running service. The default is the original branch, and not the one that grew from an older disk."`
	AcceptLoss bool   `json:"accept_loss,omitempty" doc:"Go on without nodes that don't answer, although they may have the newest metadata or data."`
	DryRun     bool   `json:"dry_run,omitempty" doc:"Change nothing, and only report what would happen."`
}

// MetadataRecovery is the result of RecoverMetadata.
type MetadataRecovery struct {
	From         string   `json:"from" doc:"The node whose metadata is continued."`
	FromRevision uint64   `json:"from_revision" doc:"The revision of that metadata."`
	Revision     uint64   `json:"revision" doc:"The revision at which the new history begins."`
	Notes        []string `json:"notes,omitempty" doc:"What else was done."`
	Losses       []string `json:"losses,omitempty" doc:"What only other branches had."`
	Absent       []string `json:"absent,omitempty" doc:"The nodes that didn't answer."`
}

// RecoverMetadata makes a metadata service that has lost changes continue from the newest state that any node has.
func (c *Client) RecoverMetadata(ctx context.Context, in RecoverMetadata) (MetadataRecovery, error) {
	return call[MetadataRecovery](ctx, c, http.MethodPost, at("/v1/metadata-nodes/recover"), in)
}
