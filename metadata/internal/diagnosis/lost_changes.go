package diagnosis

import (
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/metadata/internal/region/lockout"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// checkLostChanges lists what returning nodes have reported after a promotion.
func (f *finder) checkLostChanges() {
	lost := f.State.Cluster().GetRegions().GetLostChanges()
	others := f.checkLockouts(lost.GetChanges())
	action := trouble.LostChanges.Action()
	if len(others) < len(lost.GetChanges()) { // A dismissal would hide the lockouts.
		action = "repeat this change if you still want it, but dismiss the list only when the locked-out clients have new tokens"
	}
	if lost.GetIncomplete() {
		f.addProblem(trouble.LostChanges, subject.Cluster(), "the promotion has lost more changes than can be listed: the logs of the metadata nodes have all", action)
	}
	for _, change := range others {
		f.addProblem(trouble.LostChanges, subject.Cluster(), change, action)
	}
}

// checkLockouts reports the clients that still lack a token, and returns the other changes.
func (f *finder) checkLockouts(changes []string) (others []string) {
	needed := map[lockout.Lockout]int{}
	for _, change := range changes {
		l, ok := lockout.Parse(change)
		namespace := f.State.Namespace(l.NamespaceID)
		if !ok {
			others = append(others, change)
			continue
		}
		if l.HasExpired(f.Now) || namespace.GetState() != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			others = append(others, l.Loss+", and would no longer work anyway")
			continue
		}
		access := lockout.Lockout{NamespaceID: l.NamespaceID, Flags: l.Flags} // A replacement counts whatever its expiry.
		needed[access]++
		if needed[access] <= l.Replacements(f.State) {
			others = append(others, l.Loss+", and has been replaced by a new one")
			continue
		}
		action := "run " + l.Command(namespace.Name, f.Now) + ", and give its secret to the clients; with --secret, it gets the one that they have already"
		if namespace.Id == f.State.Cluster().GetDefaultNamespaceId() {
			action += ". If no admin token is left, run atoll token recover on a metadata node's machine"
		}
		f.addProblem(trouble.LostChanges, subject.Namespace(namespace.Name), change, action)
	}
	return others
}
