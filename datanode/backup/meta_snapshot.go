package backup

import (
	"slices"
	"strings"
)

const metaSnapshotPrefix = "meta-snapshot-"

// MetaSnapshotFile returns the name of the file of a backup that has a snapshot of the metadata, encrypted to the given key (see
// package metakey). It is uploaded, verified and pruned like the files of the save, but Fetch leaves it out.
func MetaSnapshotFile(keyID string) string { return metaSnapshotPrefix + keyID }

func isMetaSnapshot(f File) bool { return strings.HasPrefix(f.Name, metaSnapshotPrefix) }

// MetaKeyID returns the ID of the key of the backup's metadata snapshot, or "" if it has no snapshot.
func (m *Manifest) MetaKeyID() string {
	if i := slices.IndexFunc(m.Files, isMetaSnapshot); i >= 0 {
		return strings.TrimPrefix(m.Files[i].Name, metaSnapshotPrefix)
	}
	return ""
}

// dropMetaSnapshot leaves only the files of the save in m.
func (m *Manifest) dropMetaSnapshot() {
	if i := slices.IndexFunc(m.Files, isMetaSnapshot); i >= 0 {
		m.Bytes -= m.Files[i].Size
		m.Files = slices.Delete(m.Files, i, i+1)
	}
}
