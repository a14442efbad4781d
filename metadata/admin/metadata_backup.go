package admin

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func (a *api) registerMetadataBackup(h huma.API) {
	op := operation(http.MethodGet, adminapi.BackupPath, "get-backup", "Download a backup of the metadata, which contains the cluster's private keys")
	op.Responses = map[string]*huma.Response{"200": {
		Description: "a snapshot of the state machine, with its own checksum at the end",
		Content:     map[string]*huma.MediaType{"application/octet-stream": {Schema: &huma.Schema{Type: huma.TypeString, Format: "binary"}}},
		Headers:     map[string]*huma.Param{adminapi.RevisionHeader: {Schema: &huma.Schema{Type: huma.TypeInteger}, Description: "the revision of the snapshot"}},
	}}
	huma.Register(h, op, a.getMetadataBackup)
}

func (a *api) getMetadataBackup(ctx context.Context, _ *struct{}) (*huma.StreamResponse, error) {
	state, err := a.auditRequest(ctx, "get-backup", onCluster(ctx, "download", "metadata backup"))
	if err != nil {
		return nil, err
	}
	return &huma.StreamResponse{Body: func(h huma.Context) {
		h.SetHeader("Content-Type", "application/octet-stream")
		h.SetHeader(adminapi.RevisionHeader, fmt.Sprint(state.Revision()))
		if err := state.WriteSnapshot(authorizedWriter{h.BodyWriter(), a, callerOf(ctx)}); err != nil {
			// The client detects the truncation, because the snapshot's trailer is missing.
			a.Log.Warn("a backup was not sent completely", "err", err)
		}
	}}, nil
}

// authorizedWriter fails once the caller's token is no longer valid. The client decides how long a download takes.
type authorizedWriter struct {
	w      io.Writer
	api    *api
	caller caller
}

func (w authorizedWriter) Write(p []byte) (int, error) {
	if !w.api.tokenStillValid(w.caller) {
		return 0, errBadToken
	}
	return w.w.Write(p)
}
