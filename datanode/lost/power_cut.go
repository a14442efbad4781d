package lost

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// unsyncedMax bounds the time of writes that a power cut can lose. It is normally a second, and more on a slow disk.
const unsyncedMax = 30 * time.Second

// PowerCutExplains reports whether a power cut of all in-sync members can have lost the committed entries in (after, last]. That holds
// if they were written within unsyncedMax, and not by the clients of a `durable` namespace. Entries that are gone from the log are too old.
func (m *Manager) PowerCutExplains(ctx context.Context, s *store.Store, after, last uint64) bool {
	v := m.cfg.Views.Current()
	if v == nil || after+1 < s.Log().State().First {
		return false
	}
	var firstMS int64
	explained := true
	err := eachEdit(ctx, s, after, last, func(e *replog.Entry, _ uint32, edit store.Edit) bool {
		if firstMS == 0 {
			firstMS = e.TimeMS
		}
		namespace := v.Namespace(namespaceOf(v, edit.Namespace))
		durable := namespace != nil && namespace.Durability == atollpb.Durability_DURABILITY_DURABLE
		byMove := e.Subject != 0
		explained = (!durable || byMove) && e.TimeMS-firstMS <= unsyncedMax.Milliseconds()
		return explained
	})
	if err != nil && ctx.Err() == nil { // The caller's next step is to preserve these entries, which reports the damage.
		m.cfg.Logger.Warn("can't read the entries that the primary lacks", "err", err)
	}
	return explained
}
