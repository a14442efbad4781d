package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/cluster/drill"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// backupStartMax is how long after a change of the schedule a node must have taken charge of the backups.
const backupStartMax = 30 * time.Second

func (f *finder) checkBackups() {
	plan := f.State.Cluster().GetBackups()
	if plan == nil {
		return
	}
	reports := control.ReportsByGroup(f.State, slices.DeleteFunc(slices.Clone(f.Reports), func(r control.Report) bool { return !f.reportIsCurrent(r.NodeId) }))
	groups := control.BackupGroups(f.State)
	for _, id := range groups {
		if control.BackupsStopped(f.State, id, reports[id]) {
			continue
		}
		about := subject.Backups()
		if len(groups) > 1 {
			about = subject.GroupBackups(id)
		}
		f.checkGroupBackups(about, plan, reports[id])
	}
}

func (f *finder) checkGroupBackups(about subject.Ref, plan *atollpb.BackupSchedule, reports []control.Report) {
	node, s := control.BackupState(reports)
	if !s.Tends {
		if f.Now.Sub(time.UnixMilli(plan.SetMs)) > backupStartMax {
			f.addProblem(trouble.NotReported, about, "no data node is assigned to make the backups", "a serving data node takes over within seconds; if none does, see the metadata leader's log")
		}
		return
	}
	if s.TakenOver {
		f.addTakenOver(about, plan.Place)
		return
	}
	if s.Error != "" && s.Error != s.PruneError {
		f.addProblem(trouble.BackupFailing, about, "the last attempt failed on node "+node+": "+s.Error, "fix the backup storage or its credentials, then run atoll backup run")
	}
	if s.PruneError != "" {
		f.addProblem(trouble.BackupUnprunable, about, "old backups can't be removed, so the storage keeps growing: "+s.PruneError, "fix the cause, then run atoll backup run")
	}
	if len(s.Damaged) > 0 {
		f.addProblem(trouble.BackupDamaged, about, fmt.Sprintf("backup %s has damaged objects, such as %s", s.Verified, s.Damaged[0]), "make a new backup with atoll backup run, then check it with atoll backup verify")
	}
	if _, overdue := control.BackupAge(plan, s, f.Now); overdue {
		newest := "no backup is known"
		if s.LastMs != 0 {
			newest = "the newest backup is " + rounded(f.Now.Sub(time.UnixMilli(s.LastMs))) + " old"
		}
		f.addProblem(trouble.BackupOverdue, about, newest+", and one is due every "+rounded(millis(plan.EveryMs)), "run atoll backup run, which makes a backup or reports why it can't")
	}
}

// addTakenOver reports a destination that a promoted region has marked. The way on is a new one: the other region's epochs supersede this
// cluster's there, and restores could not tell the two regions' logs apart.
func (f *finder) addTakenOver(about subject.Ref, destination string) {
	next := drill.NextDestination(destination)
	f.addProblem(trouble.BackupFailing, about,
		"no backups are made, because a standby region was promoted without contact to this one, and has taken over "+destination,
		"if that was a drill, run atoll backup schedule --to "+next+", and restore from there, because the former destination ends with the drill's data; "+
			"if the promotion was real, repair the link to the promoted region")
}
