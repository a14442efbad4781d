package exporter

import (
	"cmp"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// avoidDenied chooses between RESTORE and the commands of a type by the target's rights. It leaves a key out if neither is allowed.
func (s *server) avoidDenied(w *write) {
	v := w.value
	if v.restore && s.denied["RESTORE"] == nil || !s.deniesCommandsOf(v.kind) {
		return
	}
	takes := s.types[v.kind]
	denied := "RESTORE"
	if takes.commands || v.kind == keytype.SortedInt { // Any server takes those as a set.
		v.restore = false
		if denied = s.firstDeniedFor(w); denied == "" {
			return
		}
	}
	restorable := takes.restore && !v.hasFieldExpiries() && (v.kind != keytype.Stream || v.form == rdb.TypeStream7)
	if restorable && s.denied["RESTORE"] == nil {
		v.restore = true
		return
	}
	w.value = nil
	w.entry = entry{Omitted: deniedKind(v.kind.Info().Noun, denied)}
}

// deniesCommandsOf reports whether a value of a type may need a command that the target denies. It saves encoding each value twice.
func (s *server) deniesCommandsOf(kind keytype.Type) bool {
	if s.types[kind].restore && s.denied["RESTORE"] != nil {
		return true
	}
	return s.firstDenied("RENAME", "PEXPIREAT") != "" || s.firstDenied(encodings[kind].commands...) != ""
}

// firstDeniedFor returns the first command that a write needs and the target denies, or "".
func (s *server) firstDeniedFor(w *write) (denied string) {
	size := 0
	scratch := w.key
	if w.value.isSentAlone() {
		scratch = temporaryPrefix
	}
	_ = s.encode(w.value, w.key, scratch, func(args ...string) error { // The real encoding reports a malformed dump.
		denied = cmp.Or(denied, s.firstDenied(commandName(args)))
		size += sizeOf(args)
		return nil
	})
	if size > batchedBytesMax && w.value.kind != keytype.String {
		denied = cmp.Or(denied, s.firstDenied("RENAME"))
	}
	return denied
}
