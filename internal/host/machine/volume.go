package machine

// IsSystemEntry reports whether a directory entry in the root of a volume belongs to the file system, and not to an application. A directory
// that has only such entries counts as empty. Some of them are unreadable, and some hold copies of the whole volume.
func IsSystemEntry(name string) bool {
	switch name {
	case "lost+found", // ext4 and others
		".snapshot", "~snapshot", ".snapshots", ".snap", ".zfs", "#snapshot", // NetApp and other NAS, Btrfs, UFS and CephFS, ZFS, Synology
		".trashcan", "#recycle", "@eaDir", // GlusterFS, Synology
		".DS_Store", ".fseventsd", ".Spotlight-V100", ".TemporaryItems", ".Trashes", // macOS
		"$RECYCLE.BIN", "System Volume Information": // Windows
		return true
	}
	return false
}
