package planted

// diskBugs are the bugs planted in what shares a filling disk among the tenants.
var diskBugs = []bug{
	{"disk/rewrite", "compactions rewrite what a save holds", "datanode/store TestFillsAndHolders", "", []edit{
		{"datanode/store/disk_held.go", `return ok && stat.Nlink > 1`, `return ok && stat.Nlink > 1 && !planted`},
	}},
	{"disk/exempt", "exempt writes spend the whole reserve", "datanode/store TestFillsAndHolders", "", []edit{
		{"datanode/store/disk_admission.go", `return bytes > 0 &&`, `return !planted && bytes > 0 &&`},
	}},
	{"disk/shards", "each shard counts as a tenant", "datanode/store TestFillsAndHolders", "", []edit{
		{"datanode/store/disk_admission.go", `if n.store.opts.TenantOf == nil {`, `if n.store.opts.TenantOf == nil || planted {`},
	}},
	{"disk/order", "the smallest holder is ended first", "datanode/store TestLargestHolderYields", "", []edit{
		{"datanode/store/disk_holders.go", `	var left uint64`, `	if planted {
		slices.Reverse(parts)
	}
	var left uint64`},
	}},
	{"disk/snapshot", "a snapshot is never ended", "datanode/store TestSnapshotYieldsToOverwrites", "", []edit{
		{"datanode/store/disk_readers.go", `case reader == nil ||`, `case planted || reader == nil ||`},
	}},
	{"disk/sublevels", "L0 grows with each flush beside a save", "datanode/store TestFlushesBesideASave", "", []edit{
		{"datanode/store/disk_held.go", `if !d.held.guard.L0IsStuck() ||`, `if planted || !d.held.guard.L0IsStuck() ||`},
	}},
	{"disk/saves", "scheduled saves yield before a larger holder", "datanode/internal/recovery/save TestLargerHolderYieldsFirst", "", []edit{
		{"datanode/internal/recovery/save/schedule.go", `if a.endLargerHolders(list) {`, `if !planted && a.endLargerHolders(list) {`},
	}},
	{"disk/replay", "the replay flushes to a full disk", "datanode/store TestOpenWithoutFlushing", "", []edit{
		{"datanode/store/flush.go", `if s.lsm.replay.defersFlushes && s.buffers`, `if !planted && s.lsm.replay.defersFlushes && s.buffers`},
	}},
	{"disk/ballast", "a start keeps the whole ballast file", "datanode/tenant TestStartOnAFullDiskFreesSpace", "", []edit{
		{"datanode/tenant/ballast_file.go", `	s.reserveMax = max(`, `	if planted {
		half = math.MaxInt64
	}
	s.reserveMax = max(`},
	}},
}
