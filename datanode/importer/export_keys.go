package importer

import "bytes"

// ExportKey is the string key in database 0 in which a live export stores its checkpoint at its target. The names of the
// export's other keys add a colon or a hash tag to it. Such keys are not part of the data.
const ExportKey = "__atoll_export__"

// ExportTemporaryPrefix begins the names under which an export builds large values, before it renames them.
const ExportTemporaryPrefix = ExportKey + ":tmp"

// isExportCheckpoint reports whether an import by replication or from a file drops a key. It keeps temporary keys, because a later
// command may rename them.
func isExportCheckpoint(key []byte) bool {
	return IsExportKey(key) && !bytes.HasPrefix(key, []byte(ExportTemporaryPrefix))
}

// IsExportKey reports whether a key belongs to a live export, and not to the application.
func IsExportKey[Key string | []byte](key Key) bool {
	const end = len(ExportKey)
	if len(key) < end || string(key[:end]) != ExportKey {
		return false
	}
	return len(key) == end || key[end] == ':' || key[end] == '{'
}

// writesExportCheckpoint reports whether a command writes a key that an import drops. A deletion is harmless, and may have other keys.
func writesExportCheckpoint(name string, words [][]byte) bool {
	if name == "DEL" || name == "UNLINK" {
		return false
	}
	return len(words) > 1 && isExportCheckpoint(words[1])
}
