package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/adminapi"
)

type recoveryPage struct {
	Flushes  section[adminapi.FlushedData]
	Restores section[adminapi.NamespaceRestores]
}

func showRecovery(r *request) error {
	var page recoveryPage
	var all sync.WaitGroup
	all.Go(func() {
		page.Flushes = loadSection(r, func(ctx context.Context) (adminapi.FlushedData, error) { return r.api.UndoableFlushes(ctx, r.Name) })
	})
	page.Restores = loadSection(r, func(ctx context.Context) (adminapi.NamespaceRestores, error) {
		return r.api.NamespaceRestores(ctx, r.Name)
	})
	all.Wait()
	r.Title, r.Live = "Recovery", true
	render(r, http.StatusOK, "recovery", page)
	return nil
}

func restoreNamespace(r *request) *form {
	f := &form{
		Title: "Restore to a moment", Button: "Start restore", Confirm: r.Name, Cancel: r.namespaceURL("recovery"),
		Effects: []string{
			"The namespace's data is replaced by its data at that moment. The replaced data is kept for a while, and can be brought back like a flush.",
			"With a pattern, only the matching keys are written, and what they overwrite is not kept.",
		},
		Fields: []*field{
			{Name: "at", Label: "Moment", Example: "15 minutes ago", Help: "How long ago, or a time such as 2030-01-02 09:30:00. Times without a zone are in UTC."},
			{Name: "only", Label: "Key pattern", Example: "all keys", Help: "Such as user:*", Half: true},
		},
	}
	if r.Caller == nil || r.May("create-namespace") { // An owner restores only in place.
		f.Effects = append(f.Effects, "With a target, this namespace stays as it is.")
		f.Fields = append(f.Fields, &field{Name: "into", Label: "Target namespace", Example: "this one", Help: "A new or empty one, unless you give a pattern.", Half: true})
	}
	// With a pattern, the target needn't be empty. The name to type is that of the namespace whose keys are overwritten.
	if into := strings.TrimSpace(r.PostFormValue("into")); into != "" && strings.TrimSpace(r.PostFormValue("only")) != "" {
		f.Confirm, f.Effects = into, append(f.Effects, "Matching keys in "+adminapi.Escape(into)+" will be overwritten, so type that name to confirm.")
	}
	f.submit = func() error {
		at, err := units.ParseTime(f.value("at"), f.submittedAt(r).UTC())
		if err != nil {
			return invalid("at", err)
		}
		in := adminapi.RestoreNamespace{At: &at, Only: f.value("only"), Into: strings.TrimSpace(r.PostFormValue("into"))}
		in.SourceID = r.Namespace.ID // The page is about this namespace, whichever had its name at that time.
		begun, err := r.api.RestoreNamespace(r.Context(), r.Name, in, f.requestOptions()...)
		if err != nil {
			return err
		}
		if begun.Restore.State == adminapi.RestoreQueued {
			return r.redirectWithNotice(f.Cancel, begun.Change, "The restore to %s will begin when other restores have finished.", utc(at))
		}
		return r.redirectWithNotice(f.Cancel, begun.Change, "The restore to %s has begun.", utc(at))
	}
	return f
}

func stopRestore(r *request) *form {
	f := &form{
		Title: "Stop the restore", Button: "Stop the restore", Cancel: r.namespaceURL("recovery"),
		Effects: []string{"The namespace stays as it was. If the restore has a key pattern, the keys that it has written remain."},
	}
	f.load = func() error {
		list, err := r.api.NamespaceRestores(r.Context(), r.Name)
		if err == nil && !slices.ContainsFunc(list.Restores, func(x adminapi.Restore) bool { return x.ID == r.PathValue("id") }) {
			return problem(http.StatusNotFound, "This namespace has no such restore.")
		}
		return err
	}
	f.submit = func() error {
		restore, err := r.api.StopNamespaceRestore(r.Context(), r.Name, r.PathValue("id"))
		if err != nil {
			return err
		}
		if restore.State == adminapi.RestoreDone {
			return problem(http.StatusConflict, "The restore was complete before it could be stopped.")
		}
		return r.redirectWithNotice(f.Cancel, adminapi.Change{}, "The restore is stopped.")
	}
	return f
}

func undoFlush(r *request) *form {
	f := &form{Title: "Undo a flush", Button: "Undo the flush", Confirm: r.Name, Cancel: r.namespaceURL("recovery")}
	id, _ := strconv.ParseUint(r.PathValue("id"), 10, 64) // No flush has the id 0.
	f.load = func() error {
		list, err := r.api.UndoableFlushes(r.Context(), r.Name)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(list.Flushes, func(flush adminapi.Flush) bool { return flush.ID == id })
		if i < 0 {
			return problem(http.StatusNotFound, "This flush was undone already, or its data is no longer kept.")
		}
		if slots := list.Flushes[i].Slots; slots != 0 {
			f.Effects = append(f.Effects, fmt.Sprintf("This flush covered only %d of the %d slots, and only those are changed. If the others were flushed too, undo their flushes separately.", slots, hashslot.Count))
		}
		for _, db := range list.Flushes[i].Databases {
			f.Effects = append(f.Effects, fmt.Sprintf("Database %d gets back the %s (%s) that it had at %s.", db.DB, plural(db.Keys, "key"), size(db.Bytes), utc(list.Flushes[i].At)))
		}
		f.Effects = append(f.Effects, "Keys that were written there since then are removed. They are kept for a while as a new flush, which you can undo too.")
		return nil
	}
	f.submit = func() error {
		if _, err := r.api.UndoFlush(r.Context(), r.Name, adminapi.Unflush{Flush: id}); err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, adminapi.Change{}, "The flush is undone.")
	}
	return f
}
