package datanode

import (
	"context"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// Unflush lists the flushes of a namespace that can still be undone. If the request names one, it first undoes it.
func (s *replicationServer) Unflush(ctx context.Context, r *atollpb.UnflushRequest) (*atollpb.UnflushResponse, error) {
	st, err := s.n.member.Serving(r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	if err != nil {
		return nil, err
	}
	out := &atollpb.UnflushResponse{}
	if r.GetFlush() != 0 {
		out.Refused = s.n.executor.Unflush(ctx, r.GetNamespaceId(), r.GetFlush())
		s.n.cfg.Log.Info("an operator wants back what was flushed", "namespace_id", r.GetNamespaceId(), "flush", r.GetFlush(), "token", r.GetTokenId(), "refused", out.GetRefused())
	}
	for _, a := range st.Namespace(r.GetNamespaceId()).Aside() {
		f := &atollpb.Flushed{Flush: a.Flush, AtMs: a.SinceMS, UntilMs: a.UntilMS}
		for _, d := range a.Databases {
			f.Databases = append(f.Databases, &atollpb.FlushedDatabase{Db: uint32(d.DB), Keys: uint64(d.Keys), Bytes: uint64(d.Bytes)})
		}
		out.Flushed = append(out.Flushed, f)
	}
	return out, nil
}
