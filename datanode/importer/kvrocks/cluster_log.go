package kvrocks

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// clusterLog is the log of one primary of a Kvrocks cluster, which has only the default namespace. A slot migration shows as
// missed changes, because both of its nodes delete the slot's range: the target before it, and the source after it.
type clusterLog struct{ feed }

// OpenClusterLog implements scan.Source.OpenLog. It returns nil unless the server is a Kvrocks that allows POLLUPDATES.
func OpenClusterLog(ctx context.Context, link scan.Link, now func() time.Time) (scan.ChangeLog, error) {
	l := &clusterLog{feed{link: link, now: now, decoder: decoder{slotBytes: 2}, changes: map[string]*changes{}}}
	l.take(Default)
	err := l.link.DoWithRetry(ctx, func(c *importer.Conn) error {
		info, err := scan.ReadInfo(ctx, c)
		if err == nil && info.IsKvrocks() {
			l.follows, err = canPollUpdates(ctx, c, info)
		}
		return err
	})
	if err == nil && l.follows {
		if err = l.startAtLogEnd(ctx); err == nil {
			return l, nil
		}
	}
	l.Close()
	return nil, err
}

func (l *clusterLog) Poll(ctx context.Context) (keys []string, missed bool, err error) {
	if _, err = l.poll(ctx); errors.Is(err, errLogLost) {
		l.link.Log.Warn("a primary's log can't be followed: all its keys are read once more", "err", err)
		missed, err = true, l.startAtLogEnd(ctx)
	}
	c, _, _ := l.take(Default)
	return slices.Collect(maps.Keys(c.keys)), missed || c.all, err
}

func (l *clusterLog) Close() { l.link.Close() }
