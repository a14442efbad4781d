package datanode

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// shipLog stores the log's new entries while this node is named.
func (b *backups) shipLog(ctx context.Context) {
	tick := time.NewTicker(tendTick)
	defer tick.Stop()
	var shipper *backup.Shipper
	var of *store.Store
	var at string
	var next time.Time
	end := func() {
		if shipper != nil {
			shipper.Close()
			shipper = nil
		}
	}
	defer end()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		s, rows := b.schedule(), b.n.member.Store()
		if s == nil || rows == nil {
			end()
			continue
		}
		if shipper == nil || of != rows || at != s.Place {
			end()
			repo, err := b.open(s)
			if err == nil {
				err = repo.Claim(ctx, b.n.identity.ClusterID())
			}
			if err != nil {
				b.failed(s.Place, "can't store the log", err)
				b.update(func(*atollpb.BackupState) { b.begun = s.Place }) // the backup says it, too
				continue
			}
			shipper, of, at, next = repo.Ship(rows.Log(), func() uint64 { return rows.Applied().Index }), rows, s.Place, time.Time{}
		}
		if time.Now().Before(next) {
			continue
		}
		gap, err := shipper.Step(ctx)
		if ctx.Err() != nil {
			return
		}
		next = time.Now().Add(b.n.cfg.Backup.LogEvery)
		if err != nil {
			b.failed(s.Place, "can't store the log", err)
		}
		b.update(func(state *atollpb.BackupState) {
			if gap { // any moment is to be had back again from the next backup on
				b.asks++
			}
			b.begun = s.Place
			if err == nil {
				state.LogMs = time.Now().UnixMilli()
			}
		})
	}
}
