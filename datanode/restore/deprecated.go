package restore

import (
	"context"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

// ownBackups implements Backups with the deprecated fields of a Config.
type ownBackups struct{ cfg Config }

// HasBackupBefore implements Backups.
func (b ownBackups) HasBackupBefore(ctx context.Context, group uint32, at time.Time) (bool, error) {
	if group != b.cfg.Group() {
		return false, nil
	}
	return b.cfg.Stored(ctx, at)
}

// FetchPointInTime implements Backups.
func (b ownBackups) FetchPointInTime(ctx context.Context, _ uint32, at time.Time, progress func(done, total uint64)) (*save.PointInTime, error) {
	if b.cfg.Download == nil {
		return b.cfg.Fetch(ctx, at, func(bytes uint64) { progress(bytes, 0) })
	}
	return b.cfg.Download(ctx, at, progress)
}

// textKeyWriter implements KeyWriter with the deprecated fields of a Config.
type textKeyWriter struct{ cfg Config }

// RestoreLostWrite implements KeyWriter.
func (w textKeyWriter) RestoreLostWrite(ctx context.Context, v *atollpb.LostValue, _ func() (bool, error)) (atollpb.PutBackResult, error) {
	result, refused := w.cfg.Write(ctx, v)
	return result, refusalFromText(refused)
}

// CopyKeyFromStore implements KeyWriter.
func (w textKeyWriter) CopyKeyFromStore(ctx context.Context, namespace uint64, from datatype.Space, key []byte) error {
	return refusalFromText(w.cfg.Copy(ctx, namespace, from, key))
}

func refusalFromText(text string) error {
	if text == "" {
		return nil
	}
	return &job.Refusal{Reason: text, KeyOnly: strings.HasPrefix(text, "LIMIT ") || strings.Contains(text, "the write is too large")}
}

// Deprecated: Use HandleRequest.
func (j *Jobs) Call(ctx context.Context, s *store.Store, r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
	return j.HandleRequest(ctx, s, r)
}

// Deprecated: Use StreamSourceRows.
func (j *Jobs) Send(s *store.Store, r *atollpb.RestoreRequest, stream grpc.ServerStreamingServer[atollpb.PastFrame]) error {
	return j.StreamSourceRows(s, r, stream)
}
