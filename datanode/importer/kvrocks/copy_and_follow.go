package kvrocks

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// attempt is one run of the import. It ends, and a new one starts, when the source's log can no longer be followed.
type attempt struct {
	*Source
	feed        *feed
	tenants     []*tenant
	defaultKeys bool // The default namespace had keys when the source's namespaces were last listed.
	final       bool // The import is about to finish, so large keys are no longer postponed.

	// Namespaces copied so far, and their total, for Source.Status.
	copied, namespaces atomic.Int64
	taken              atomic.Int64 // Changed keys that were taken from the change feed, but not yet read from the source.
	postponed          atomic.Int64 // Large keys that have changed, and are not due yet.
	// The last time at which the source had the state that the targets have now. nil during the initial copy.
	current atomic.Pointer[time.Time]
}

func (s *Source) newAttempt() *attempt {
	a := &attempt{Source: s, feed: &feed{link: s.newLink(Default), now: s.Now, follows: s.Server.Follows, changes: map[string]*changes{}}}
	s.running.Store(a)
	return a
}

// run resumes from the positions stored in the targets, or starts over if fromScratch is set.
func (a *attempt) run(ctx context.Context, fromScratch bool) error {
	defer func() {
		a.feed.link.Close()
		for _, t := range a.tenants {
			t.close()
		}
	}()
	for _, n := range a.Namespaces {
		a.addNamespace(n)
		a.defaultKeys = a.defaultKeys || n.Name == Default
	}
	if err := each(ctx, a.tenants, (*tenant).open); err != nil {
		return err
	}
	if slices.ContainsFunc(a.tenants, func(t *tenant) bool { return t.Ending }) {
		return a.endImport(ctx)
	}
	began := a.Now()
	if err := a.beginOrResume(ctx, fromScratch); errors.Is(err, importer.ErrElsewhere) {
		return lateError{err}
	} else if err != nil {
		return err
	}
	if err := a.copyNamespaces(ctx); err != nil {
		return err
	}
	if a.Told != nil {
		a.Told()
	}
	if err := a.followChanges(ctx, began); err != nil {
		return err
	}
	if err := each(ctx, a.tenants, (*tenant).importExtras); err != nil {
		return err
	}
	return a.endImport(ctx)
}

// addNamespace creates the tenant that copies a namespace, and makes the change feed collect the namespace's changes from now
// on.
func (a *attempt) addNamespace(n Namespace) *tenant {
	t := &tenant{name: n.Name, attempt: a, link: a.newLink(n.Name), target: a.Target(n), count: scanCount}
	t.target.Replace, t.counted = a.Replace, t.target.Done.Keys
	t.reader = scan.Reader{Target: t.target, Now: a.Now, Left: t.reportLeftOut}
	a.feed.take(n.Name)
	a.tenants = append(a.tenants, t)
	a.namespaces.Add(1)
	return t
}

// beginOrResume starts or resumes the import of each namespace. It records the log's position before the first key is read.
func (a *attempt) beginOrResume(ctx context.Context, fromScratch bool) error {
	f := a.feed
	if err := f.startAtLogEnd(ctx); err != nil {
		return err
	}
	first := f.seen
	resumes := func(t *tenant) bool {
		return !fromScratch && t.Version == positionVersion && (!f.follows || t.Process.same(f.at))
	}
	checked := map[fingerprint]bool{}
	for _, t := range a.tenants {
		if !resumes(t) || !f.follows || checked[t.History] {
			continue
		}
		same, err := f.continuesFrom(ctx, t.History)
		if err != nil {
			return err
		}
		if checked[t.History] = true; !same {
			return errHistory
		}
	}
	for _, t := range a.tenants {
		if resumes(t) {
			f.seen = min(f.seen, t.Seen)
		}
	}
	return each(ctx, a.tenants, func(t *tenant, ctx context.Context) error {
		if resumes(t) {
			return t.resume(ctx)
		}
		return t.startFromScratch(ctx, first)
	})
}

// copyNamespaces copies the remaining namespaces while the feed keeps collecting changes.
func (a *attempt) copyNamespaces(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	copied := make(chan struct{})
	var polling sync.WaitGroup
	polling.Go(func() {
		for a.feed.follows {
			if _, err := a.feed.poll(ctx); err != nil {
				cancel(err)
				return
			}
			select {
			case <-copied:
				return
			case <-time.After(pollCopying):
			}
		}
	})
	err := each(ctx, a.tenants, (*tenant).copy)
	close(copied)
	if polling.Wait(); err == nil {
		err = context.Cause(ctx)
	}
	return err
}

// followChanges copies changed keys. With Finish, it returns once the source has stopped writing and the targets have caught
// up.
func (a *attempt) followChanges(ctx context.Context, began time.Time) error {
	a.current.Store(&began)
	switch {
	case a.Finish:
		a.Log.Info("all is copied: the import ends once the source has stopped writing")
	case !a.feed.follows:
		a.Log.Warn("this Kvrocks doesn't tell what changes: stop its writes, and --finish reads everything a second time", "version", a.Server.Version)
	}
	for since := a.Now(); ; {
		now := a.Now()
		changed, err := a.pollSourceChanges(ctx)
		if a.final = a.Finish && !changed; err == nil {
			err = each(ctx, a.tenants, (*tenant).catchUp)
		}
		if err != nil {
			return err
		}
		if a.current.Store(&now); changed {
			since = a.Now()
		} else if a.Finish && now.Sub(since) >= idleTime {
			if done, err := a.runFinalPass(ctx); done || err != nil {
				return err
			}
			since = a.Now()
		}
		if err := scan.Wait(ctx, pollEvery); err != nil {
			return err
		}
	}
}

// pollSourceChanges reports whether keys, namespaces or tokens have changed since the last call.
func (a *attempt) pollSourceChanges(ctx context.Context) (bool, error) {
	keys, err := a.feed.poll(ctx)
	if err != nil {
		return false, err
	}
	namespaces, err := a.syncNamespaces(ctx)
	return keys || namespaces, err
}

// runFinalPass runs once the source seems idle: it copies what is left and verifies the targets. done is true if the source
// hasn't changed meanwhile.
func (a *attempt) runFinalPass(ctx context.Context) (done bool, err error) {
	if !a.feed.follows {
		if err := each(ctx, a.tenants, (*tenant).secondPass); err != nil {
			return false, err
		}
	}
	var verdict error
	if a.Check != nil {
		verdict = a.Check(ctx)
	}
	if changed, err := a.pollSourceChanges(ctx); changed || err != nil {
		return false, err
	}
	// Another history may end at the same sequence number, and a poll would show nothing of it.
	if err := a.feed.link.DoWithRetry(ctx, func(c *importer.Conn) error { return loading(a.feed.checkHistory(ctx, c)) }); err != nil {
		return false, err
	}
	return true, verdict
}

// syncNamespaces adopts the source's current namespaces and tokens, and reports whether they have changed.
func (a *attempt) syncNamespaces(ctx context.Context) (changed bool, err error) {
	server, defaultKeys := *a.Server, false
	err = a.feed.link.DoWithRetry(ctx, func(c *importer.Conn) (err error) {
		if server.Namespaces, err = namespacesOf(ctx, c); err == nil && !a.defaultKeys {
			defaultKeys, err = scan.HasKeys(ctx, c)
		}
		return loading(err)
	})
	deleted := slices.ContainsFunc(a.tenants, func(t *tenant) bool { return t.deleted })
	if err != nil || !deleted && !defaultKeys && slices.Equal(server.Namespaces, a.Server.Namespaces) {
		return false, err
	}
	a.defaultKeys = a.defaultKeys || defaultKeys
	wanted := slices.DeleteFunc(slices.Clone(a.Namespaces), func(n Namespace) bool { return !named(server.Namespaces, n.Name) })
	if a.Select != nil {
		if wanted, err = a.Select(ctx, &server); err != nil {
			return false, err
		}
	}
	a.Server, a.Namespaces = &server, wanted
	a.tenants = slices.DeleteFunc(a.tenants, func(t *tenant) bool {
		if named(wanted, t.name) && !t.deleted {
			return false
		}
		t.close()
		t.rewind()
		a.feed.removeNamespace(t.name)
		a.namespaces.Add(-1)
		return true
	})
	var added []*tenant
	for _, n := range wanted {
		if !slices.ContainsFunc(a.tenants, func(t *tenant) bool { return t.name == n.Name }) {
			added = append(added, a.addNamespace(n))
		}
	}
	err = each(ctx, added, func(t *tenant, ctx context.Context) error {
		if err := t.open(ctx); err != nil {
			return err
		}
		return t.startFromScratch(ctx, a.feed.seen)
	})
	if err == nil && len(added) > 0 {
		err = a.copyNamespaces(ctx)
	}
	return true, err
}

func named(list []Namespace, name string) bool {
	return slices.ContainsFunc(list, func(n Namespace) bool { return n.Name == name })
}

// endImport makes the namespaces writable for clients. It first records in every namespace that the import is ending, so that
// an interrupted run can finish the job.
func (a *attempt) endImport(ctx context.Context) error {
	held := slices.DeleteFunc(slices.Clone(a.tenants), func(t *tenant) bool {
		_, begun := t.target.ResumePoint()
		return !begun // An earlier run has already made this namespace writable.
	})
	err := each(ctx, held, func(t *tenant, ctx context.Context) error {
		if t.Ending {
			return nil
		}
		t.Ending = true
		return t.beginTargetImport(ctx, importer.Beside)
	})
	if err != nil {
		return err
	}
	return each(ctx, held, func(t *tenant, ctx context.Context) error { return t.target.End(ctx) })
}
