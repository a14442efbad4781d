package importer

import (
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
)

// ReleasedConsumer is the consumer that Atoll gives the pending entries that XNACK has left without an owner.
const ReleasedConsumer = datatype.ReleasedConsumer

// lostIdempotency is the text in the import's report for what a stream knows about its idempotent producers.
const lostIdempotency = "idempotency ids of a stream"

// adaptStreamCommand returns a command on a Redis stream in the form that Atoll accepts, or nil if there is nothing to
// apply. It adds what is lost or converted to the report. It returns other commands unchanged.
func (f *follower) adaptStreamCommand(name string, words [][]byte) [][]byte {
	switch name {
	case "XADD", "XTRIM":
		return f.adaptStreamOptions(words)
	case "XIDMPRECORD":
		f.queueReportNote(LeftOut, lostIdempotency, words)
		return nil
	case "XCFGSET":
		f.queueReportNote(LeftOut, "settings of a stream for idempotent producers", words)
		return nil
	case "XNACK":
		f.queueReportNote(Converted, "stream whose entries released by XNACK get a consumer", words)
	}
	return words
}

// adaptStreamOptions removes the options of XADD or XTRIM that only the source's replicas accept.
func (f *follower) adaptStreamOptions(words [][]byte) [][]byte {
	idempotent := false
	drop := func(at, n int) { words = slices.Concat(words[:at], words[at+n:]) }
	for i := 2; i+1 < len(words); {
		switch w := words[i]; {
		case named(w, "NOMKSTREAM"), named(w, "KEEPREF"), named(w, "DELREF"), named(w, "ACKED"):
			i++
		case named(w, "MAXLEN"), named(w, "MINID"):
			if how := string(words[i+1]); how == "=" || how == "~" {
				i++
			}
			i += 2
		case named(w, "LIMIT"):
			// Servers differ in what an approximate trim removes, so the source replicates its result as an exact trim.
			// It leaves LIMIT in the command, and its replicas ignore it.
			drop(i, 2)
		case named(w, "IDMPAUTO"):
			idempotent = true
			drop(i, 2)
		case named(w, "IDMP") && i+2 < len(words):
			idempotent = true
			drop(i, 3)
		case idempotent && string(w) == "*":
			return nil // The source has assigned no id, because it recognized the entry as a duplicate.
		default:
			i = len(words)
		}
	}
	if idempotent {
		f.queueReportNote(LeftOut, lostIdempotency, words)
	}
	return words
}
