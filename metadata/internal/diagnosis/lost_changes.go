package diagnosis

// checkLostChanges lists what returning nodes have reported after a promotion.
func (f *finder) checkLostChanges() {
	const action = "repeat what you still want, and then run atoll region lost-changes --dismiss"
	lost := f.State.Cluster().GetRegions().GetLostChanges()
	if lost.GetIncomplete() {
		f.addProblem(lostChanges, "", "the promotion has lost more changes than can be listed: the logs of the metadata nodes have all", action)
	}
	for _, change := range lost.GetChanges() {
		f.addProblem(lostChanges, "", change, action)
	}
}
