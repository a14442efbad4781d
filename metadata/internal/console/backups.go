package console

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const backupsPerPage = 50

type backupsPage struct {
	section[adminapi.Backups]
	States []adminapi.BackupState // One for each group.
	Page   []adminapi.Backup
	Next   string // The URL of the next page.
}

func listBackups(r *request) error {
	skip, err := r.numberParam("skip", 31)
	if err != nil {
		return err
	}
	page := backupsPage{section: loadSection(r, r.api.Backups)}
	if page.States = page.Value.Groups; len(page.States) == 0 {
		page.States = []adminapi.BackupState{page.Value.State}
	}
	all := page.Value.Backups
	slices.SortStableFunc(all, func(a, b adminapi.Backup) int { return b.MadeAt.Compare(a.MadeAt) })
	if page.Page = all[min(int(skip), len(all)):]; len(page.Page) > backupsPerPage {
		page.Page, page.Next = page.Page[:backupsPerPage], r.currentURL("skip", strconv.FormatUint(skip+backupsPerPage, 10))
	}
	r.Title, r.Live = "Backups", true
	// Each request for this page lists the destination, which S3 providers charge for.
	r.RefreshSlowly = page.Err == nil && !slices.ContainsFunc(page.States, func(s adminapi.BackupState) bool { return s.Running || s.Verifying != "" })
	render(r, statusOf(page.Err), "backups", page)
	return nil
}

func scheduleBackups(r *request) *form {
	f := &form{
		Title: "Backup schedule", Button: "Save schedule", Cancel: r.console.url("backups"),
		Effects: []string{
			"One data node of each group makes the backups, and archives the log between them. The data nodes test a new destination before it is saved.",
			"Backups that none of the three counts keeps are deleted from the destination. An empty field leaves its setting as it is.",
		},
		Fields: []*field{
			{Name: "place", Label: "Destination", Example: "s3://s3.example.org/backups/atoll", Help: "An absolute path on the data nodes, or s3://HOST/BUCKET/PREFIX. Credentials are configured on each data node."},
			{Name: "every_ms", Label: "Interval", Help: "Such as 6h or 1d.", Half: true},
			{Name: "keep_last", Label: "Latest backups to keep", Half: true},
			{Name: "keep_daily", Label: "Daily backups to keep", Half: true},
			{Name: "keep_weekly", Label: "Weekly backups to keep", Half: true},
		},
	}
	counts := []string{"keep_last", "keep_daily", "keep_weekly"}
	var present section[adminapi.Backups]
	f.load = func() error {
		// The form must work while the present destination doesn't, so an error only leaves it empty.
		present = loadSection(r, r.api.Backups)
		if s := present.Value.Schedule; s != nil {
			f.field("place").Value, f.field("every_ms").Value = s.Place, units.FormatDuration(time.Duration(s.EveryMs)*time.Millisecond)
			for i, n := range []int{s.KeepLast, s.KeepDaily, s.KeepWeekly} {
				f.field(counts[i]).Value = strconv.Itoa(n)
			}
		}
		return nil
	}
	f.submit = func() error {
		in := adminapi.ScheduleBackups{Place: f.value("place")}
		if text := f.value("every_ms"); text != "" {
			every, err := positiveDuration(text)
			if err != nil {
				return invalid("every_ms", err)
			}
			in.EveryMs = max(1, every.Milliseconds())
		}
		var keepLast *int
		for i, to := range []**int{&keepLast, &in.KeepDaily, &in.KeepWeekly} {
			if f.value(counts[i]) == "" {
				continue
			}
			n, err := strconv.Atoi(f.value(counts[i]))
			if err != nil || n == 0 && to == &keepLast { // The API would take that 0 for an absent value.
				return invalid(counts[i], errors.New("enter a whole number; the number of latest backups to keep must be at least 1"))
			}
			*to = &n
		}
		in.KeepLast = *cmp.Or(keepLast, new(0))
		if mayDeleteBackups(present, in) {
			if err := f.requireConfirmation(r, "backups", "backups beyond these counts will be deleted from the destination"); err != nil {
				return err
			}
		}
		scheduled, err := r.api.ScheduleBackups(r.Context(), in, f.requestOptions()...)
		if err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, scheduled.Change, "The schedule is saved.")
	}
	return f
}

// mayDeleteBackups reports whether a new schedule lowers a count of backups to keep. While the present schedule is unknown,
// any count may be lower.
func mayDeleteBackups(present section[adminapi.Backups], in adminapi.ScheduleBackups) bool {
	s := present.Value.Schedule
	if s == nil {
		return present.Err != nil && (in.KeepLast != 0 || in.KeepDaily != nil || in.KeepWeekly != nil)
	}
	return cmp.Or(in.KeepLast, s.KeepLast) < s.KeepLast || *cmp.Or(in.KeepDaily, &s.KeepDaily) < s.KeepDaily || *cmp.Or(in.KeepWeekly, &s.KeepWeekly) < s.KeepWeekly
}

func runBackup(r *request) *form {
	f := &form{
		Title: "Back up now", Button: "Start backup", Cancel: r.console.url("backups"),
		Effects: []string{"Every group makes a backup while it keeps serving, and uploads the files that the destination lacks. The schedule's retention applies afterwards."},
	}
	f.submit = func() error {
		if _, err := r.api.RunBackup(r.Context()); err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, adminapi.Change{}, "The backup has begun.")
	}
	return f
}

func verifyBackup(r *request) *form {
	f := &form{
		Title: "Verify backup", Button: "Start verification", Cancel: r.console.url("backups"),
		Effects: []string{"A data node reads all of the backup " + adminapi.Escape(r.PathValue("id")) + " back from the destination, and compares its checksums. Nothing is changed."},
	}
	f.submit = func() error {
		group, err := r.numberParam("group", 32)
		if err == nil {
			_, err = r.api.GroupBackups(uint32(group)).Verify(r.Context(), r.PathValue("id"))
		}
		if err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, adminapi.Change{}, "The verification has begun.")
	}
	return f
}
