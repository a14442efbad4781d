package restore

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// thirdRefused is a KeyWriter that refuses its third write.
type thirdRefused struct {
	KeyWriter
	err    error
	writes int
}

func (w *thirdRefused) RestoreLostWrite(context.Context, *atollpb.LostValue, func() (bool, error)) (atollpb.PutBackResult, error) {
	if w.writes++; w.writes == 3 {
		return atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED, w.err
	}
	return atollpb.PutBackResult_PUT_BACK_RESULT_DONE, nil
}

var errKeyLimit = &job.Refusal{Reason: "LIMIT keys", KeyOnly: true}

// keysJob returns a job that restores all keys one by one. Its third write is refused with err.
func keysJob(err error) *restoreJob { return keysJobWith(Config{Keys: &thirdRefused{err: err}}) }

func keysJobWith(c Config) *restoreJob {
	c.Now, c.Logger = time.Now, slog.New(slog.DiscardHandler)
	jobs, request := New(c), &atollpb.RestoreRequest{Only: "*"}
	return &restoreJob{jobs: jobs, view: new(tenant.View), status: jobs.newStatus(request, atollpb.RestoreState_RESTORE_STATE_RUNNING), request: request, source: source, target: &tenant.Namespace{ID: target}}
}

// A key that a limit refuses is counted, and the restore continues. If the node no longer accepts writes, the restore fails.
func TestRefusedKeys(t *testing.T) {
	from := storetest.Open(t)
	write(t, from, source, 0, 100)
	refusals := []error{errKeyLimit, errors.New("another error")}
	for _, text := range []string{"READONLY", "TRYAGAIN", "MAYBE", "LOADING", "NOREPLICAS", "MISCONF the disk is full", "the namespace is deleted"} {
		refusals = append(refusals, &job.Refusal{Reason: text})
	}
	for _, refused := range refusals {
		state, keys := atollpb.RestoreState_RESTORE_STATE_FAILED, uint64(2)
		if refused == errKeyLimit {
			state, keys = atollpb.RestoreState_RESTORE_STATE_DONE, 99
		}
		w := &thirdRefused{err: refused}
		deprecated := keysJobWith(Config{Write: func(ctx context.Context, v *atollpb.LostValue) (atollpb.PutBackResult, string) {
			result, err := w.RestoreLostWrite(ctx, v, nil)
			return result, job.ErrorText(err)
		}})
		for _, o := range []*restoreJob{keysJob(refused), deprecated} {
			o.jobs.recordResult(o.status, o.restoreFrom(t.Context(), from))
			if r := o.status.get(); r.GetState() != state || r.GetKeys() != keys || !strings.Contains(r.GetWhy(), refused.Error()) {
				t.Errorf("after %s: %v", refused, r)
			}
		}
	}
}

// The progress of a restore of selected keys counts the scanned keys: all that begin with the pattern's literal prefix.
func TestKeysProgress(t *testing.T) {
	from := storetest.Open(t)
	write(t, from, source, 0, 2500)
	for pattern, want := range map[string]struct{ scanned, matched uint64 }{"*7": {2500, 250}, "k24*7": {111, 11}} {
		o := keysJob(errKeyLimit)
		o.request.Only = pattern
		if err := o.restoreFrom(t.Context(), from); err != nil {
			t.Fatal(err)
		}
		if r := o.status.get(); r.GetDone() != want.scanned || r.GetMost() != want.scanned || r.GetKeys()+r.GetRefused() != want.matched {
			t.Errorf("%s ends with %v", pattern, r)
		}
	}
}

// An unreadable block in the save fails the restore, but doesn't crash the process.
func TestUnreadableSave(t *testing.T) {
	var broken atomic.Bool
	o := storetest.Options(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if broken.Load() && op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") {
			return errorfs.ErrInjected
		}
		return nil
	})), dir)
	o.BlockCache = pebble.NewCache(0) // Otherwise building the key filter would fill the cache in the background.
	defer o.BlockCache.Unref()
	from, err := store.Create(o, replog.Start{})
	if err == nil {
		err = from.BeginEpoch(1, "history", 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	write(t, from, source, 0, 1000)
	_, err = from.Flush(t.Context())
	if err = errors.Join(err, from.Close()); err == nil {
		from, err = store.Open(o) // Reopen it with empty caches.
	}
	if err != nil {
		t.Fatal(err)
	}
	broken.Store(true)
	if err := keysJob(errKeyLimit).restoreFrom(t.Context(), from); !errors.Is(err, store.ErrUnreadable) {
		t.Errorf("it is told as %v", err)
	}
	broken.Store(false)
	if err := from.Close(); err != nil {
		t.Error(err)
	}
}

func TestKeyNamesInErrorsAreBounded(t *testing.T) {
	from := storeWithRow(t, strings.Repeat("\xff\n", 5000), store.Row{Type: store.TypeString})
	for _, err := range []error{errKeyLimit, errors.New("another error")} {
		o := keysJobWith(Config{Keys: &thirdRefused{err: err, writes: 2}})
		o.jobs.recordResult(o.status, o.restoreFrom(t.Context(), from))
		if why := o.status.get().GetWhy(); len(why) > 1000 || !strings.Contains(why, `\xff\n"...`) {
			t.Errorf("the reason has %d bytes: %.100s", len(why), why)
		}
	}
}
