package datanode

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/restore"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// newRestoreJobs returns the runner of point-in-time restores of single namespaces.
func (n *Node) restores() *restore.Jobs {
	return restore.New(restore.Config{
		Past: n.member.Past, Stored: n.storesPast, Download: n.fetchPast, Views: n.views, Now: time.Now, Logger: n.cfg.Log,
		Write: func(ctx context.Context, v *atollpb.LostValue) (atollpb.PutBackResult, string) {
			return n.executor.PutBack(ctx, v, func() (bool, error) { return true, nil })
		},
		Copy: func(ctx context.Context, namespace uint64, from datatype.Space, key []byte) string {
			return n.executor.CopyIn(ctx, namespace, from, key)
		},
	})
}

func (n *Node) backupBefore(ctx context.Context, at time.Time) (repo *backup.Repo, b backup.Backup, err error) {
	plan := n.backups.plan()
	if plan == nil {
		return nil, b, nil
	}
	if repo, err = n.backups.open(plan); err != nil {
		return nil, b, err
	}
	b, ok, err := newestBefore(ctx, repo, at)
	if !ok {
		repo = nil
	}
	return repo, b, err
}

func newestBefore(ctx context.Context, repo *backup.Repo, at time.Time) (b backup.Backup, ok bool, err error) {
	list, err := repo.List(ctx)
	for _, one := range list {
		if !one.Made.After(at) {
			b, ok = one, true
		}
	}
	return b, ok, err
}

func (n *Node) storesPast(ctx context.Context, at time.Time) (bool, error) {
	repo, _, err := n.backupBefore(ctx, at)
	return repo != nil, err
}

func (n *Node) fetchPast(ctx context.Context, at time.Time, progress func(done, total uint64)) (*replication.Past, error) {
	repo, b, err := n.backupBefore(ctx, at)
	if err != nil {
		return nil, err
	}
	if repo == nil {
		return nil, errors.New("it is gone")
	}
	dir, err := n.member.FetchDir()
	if err != nil {
		return nil, err
	}
	p, done := new(backup.Progress), make(chan struct{})
	var telling sync.WaitGroup
	telling.Go(func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-done:
				return
			case <-tick.C:
				progress(uint64(p.Done.Load()), uint64(p.Total.Load()))
			}
		}
	})
	_, err = repo.Fetch(ctx, b, dir, p)
	close(done)
	telling.Wait()
	if err == nil {
		var past *replication.Past
		if past, err = n.member.PastOf(ctx, repo.Read, at); err == nil {
			return past, nil
		}
	}
	return nil, errors.Join(err, os.RemoveAll(dir))
}
