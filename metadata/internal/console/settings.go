package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/rpc/adminapi"
)

type settingsPage struct {
	General   []shownSetting
	Move      *adminapi.Move
	IsDefault bool // The default namespace can't be moved or deleted.
}

func showSettings(r *request) error {
	cluster, err := r.api.Cluster(r.Context())
	if err != nil {
		return err
	}
	page := settingsPage{showGeneralSettings(r.Namespace), r.Namespace.Move, cluster.DefaultNamespaceID == r.Namespace.ID}
	if page.Move != nil && !page.Move.Ended() {
		if withProgress, err := r.api.MoveStatus(r.Context(), r.Name); err == nil {
			page.Move = &withProgress
		}
	}
	for _, s := range r.Namespace.Shards {
		if s.Move != nil && s.Move.State == adminapi.MoveRunning {
			if withProgress, err := r.api.ShardMoveStatus(r.Context(), r.Name, s.ID); err == nil {
				*s.Move = withProgress
			}
		}
	}
	r.Title, r.Live = "Settings", true
	render(r, http.StatusOK, "settings", page)
	return nil
}

// revisionField remembers which version of the namespace a form has shown, for form.updateNamespace.
func revisionField(r *request) *field {
	f := &field{Name: "revision", Kind: "hidden"}
	if r.Namespace != nil {
		f.Value = strconv.FormatUint(r.Namespace.ModifiedRevision, 10)
	}
	return f
}

// updateNamespace saves the settings of a form that has a revisionField, unless someone else has changed them since.
func (f *form) updateNamespace(r *request, in adminapi.UpdateNamespace, done string) error {
	revision, err := strconv.ParseUint(f.value("revision"), 10, 64)
	if err != nil {
		revision = r.Namespace.ModifiedRevision
	}
	updated, err := r.api.UpdateNamespace(r.Context(), r.Name, in, f.requestOptions(adminapi.WithIfMatch(revision))...)
	if statusOf(err) == http.StatusPreconditionFailed {
		*f.field("revision") = *revisionField(r)
		return problem(http.StatusConflict, "The namespace was changed after you opened this page, so nothing was saved. Submit the form again to overwrite that change, or go back to see it.")
	}
	if err != nil {
		return err
	}
	return r.redirectWithNotice(f.Cancel, updated.Change, "%s", done)
}

func changeSettings(r *request) *form {
	f := &form{
		Title: "General settings", Button: "Save settings", Cancel: r.namespaceURL("settings"),
		Effects: []string{"The settings apply to the next command of every client."},
	}
	for _, s := range generalSettings() {
		f.Fields = append(f.Fields, settingField(s))
	}
	f.Fields = append(f.Fields, revisionField(r))
	var format uint64
	f.load = func() error {
		for _, s := range generalSettings() {
			f.field(s.JSONName()).Value = fieldValue(s, r.Namespace)
		}
		cluster, err := r.api.Cluster(r.Context())
		format = cluster.FormatVersion
		return err
	}
	f.submit = func() error {
		var in adminapi.UpdateNamespace
		for _, s := range generalSettings() {
			// During an upgrade, the form may come from a node that lacks a field, and the API may refuse a request that
			// names a newer setting at all.
			name := s.JSONName()
			if !r.PostForm.Has(name) || s.Format > format && f.value(name) == s.Default() {
				continue
			}
			if err := f.copyToUpdateRequest(s, r.Namespace, &in); err != nil {
				return err
			}
		}
		return f.updateNamespace(r, in, "The settings are saved.")
	}
	return f
}

func suspendNamespace(r *request) *form {
	f := &form{
		Title: "Suspend namespace", Button: "Suspend namespace", Confirm: r.Name, Cancel: r.namespaceURL("settings"), Fields: []*field{revisionField(r)},
		Effects: []string{"All of its clients are disconnected, and can't connect until you resume it. Its data and tokens are kept."},
	}
	f.submit = func() error {
		return f.updateNamespace(r, adminapi.UpdateNamespace{Suspended: new(true)}, "The namespace is suspended.")
	}
	return f
}

func resumeNamespace(r *request) *form {
	f := &form{
		Title: "Resume namespace", Button: "Resume namespace", Cancel: r.namespaceURL("settings"), Fields: []*field{revisionField(r)},
		Effects: []string{"Its clients can connect again, with the tokens that they had."},
	}
	f.submit = func() error {
		return f.updateNamespace(r, adminapi.UpdateNamespace{Suspended: new(false)}, "The namespace is active again.")
	}
	return f
}

func deleteNamespace(r *request) *form {
	f := &form{
		Title: "Delete namespace", Button: "Delete namespace", Confirm: r.Name, Cancel: r.namespaceURL("settings"),
		Effects: []string{"All of its clients are disconnected, and all of its tokens are revoked for good."},
	}
	f.load = func() error {
		trial, err := r.api.DeleteNamespace(r.Context(), r.Name, adminapi.DryRun())
		if err != nil {
			return err
		}
		data := "Its data"
		if u := r.Namespace.Usage; u != nil && u.Keys != nil && u.Bytes != nil {
			data += fmt.Sprintf(" (%s, %s)", plural(*u.Keys, "key"), size(*u.Bytes))
		}
		if trial.Namespace == nil || trial.Namespace.PurgeAt == nil {
			f.Effects = append(f.Effects, data+" is erased at once. This can't be undone.")
		} else {
			f.Effects = append(f.Effects, data+" is erased at "+utc(*trial.Namespace.PurgeAt)+". Until then you can undelete the namespace.")
		}
		return nil
	}
	f.submit = func() error {
		deleted, err := r.api.DeleteNamespace(r.Context(), r.Name, f.requestOptions(adminapi.WithIfMatch(r.Namespace.ModifiedRevision))...)
		if err != nil {
			return err
		}
		return r.redirectWithNotice(r.console.url("namespaces"), deleted.Change, "The namespace %s is deleted.", r.Name)
	}
	return f
}

// requestedShard returns the shard that a form's URL names, or a namespace's only shard with the id 0. It names the shard in the form.
func (f *form) requestedShard(r *request) (adminapi.Shard, error) {
	if len(r.Namespace.Shards) == 0 {
		return adminapi.Shard{Group: r.Namespace.Group, Move: r.Namespace.Move}, nil
	}
	for _, s := range r.Namespace.Shards {
		if strconv.FormatUint(s.ID, 10) == r.URL.Query().Get("shard") {
			f.Effects = slices.Insert(f.Effects, 0, fmt.Sprintf("This applies only to shard %d, which has the slots %d–%d and is in group %d.", s.ID, s.FirstSlot, s.LastSlot, s.Group))
			return s, nil
		}
	}
	return adminapi.Shard{}, problem(http.StatusNotFound, "The namespace has several shards. Choose one of them on its settings page.")
}

func moveNamespace(r *request) *form {
	f := &form{
		Title: "Move to another group", Button: "Start move", Cancel: r.namespaceURL("settings"),
		Effects: []string{"The data is copied while clients keep working. At the end, their commands wait briefly for the switch, and open transactions fail."},
		Fields: []*field{
			{Name: "to", Label: "Target group"},
			copyRateField(),
		},
	}
	var shard adminapi.Shard
	f.load = func() (err error) {
		if shard, err = f.requestedShard(r); err != nil {
			return err
		}
		groups, err := r.api.Groups(r.Context())
		to := f.field("to")
		for _, g := range groups.Groups {
			if id := strconv.FormatUint(uint64(g.ID), 10); g.ID != shard.Group {
				to.Options = append(to.Options, option{id, fmt.Sprintf("Group %s: %s", id, cmp.Or(g.Primary, "no nodes yet"))})
			}
		}
		if err == nil && len(to.Options) == 0 {
			return problem(http.StatusConflict, "The cluster has no other group. Create one with atoll group create, and add nodes to it.")
		}
		return err
	}
	f.submit = func() error {
		to, err := strconv.ParseUint(f.value("to"), 10, 32)
		if err != nil {
			return invalid("to", errors.New("choose a group"))
		}
		rate, err := f.copyRate()
		if err != nil {
			return err
		}
		moved, err := r.api.MoveNamespace(r.Context(), r.Name, adminapi.MoveNamespace{To: uint32(to), BytesPerSecond: rate}, f.requestOptions(adminapi.WithShard(shard.ID))...)
		if err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, moved.Change, "The move to group %d is requested.", to)
	}
	return f
}

func cancelMove(r *request) *form {
	f := &form{
		Title: "Cancel the move", Button: "Cancel the move", Cancel: r.namespaceURL("settings"),
		Effects: []string{"The namespace stays in its present group, and what was copied to the other group is dropped. Cancelling a move that has failed dismisses it, so that it is no longer reported as a problem."},
	}
	var shard adminapi.Shard
	f.load = func() (err error) {
		if shard, err = f.requestedShard(r); shard.Move != nil && shard.Move.Split != nil && !shard.Move.Ended() {
			f.Effects = []string{"This move is a split. Cancelling it cancels the whole reshard, including the splits of other shards. The splits that are done stay."}
		}
		return err
	}
	f.submit = func() error {
		cancelled, err := r.api.CancelMove(r.Context(), r.Name, f.requestOptions(adminapi.WithShard(shard.ID))...)
		if err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, cancelled.Change, "The move is cancelled.")
	}
	return f
}
