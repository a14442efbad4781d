package rdb

// AuxActiveTimes names the AUX fields with the active times of the next stream's consumers, which TypeStream7 lacks. A Reader
// appends their values to the stream's, where a DUMP payload has them too.
const AuxActiveTimes = "atoll-active-times"

// readAux reads an AUX field, and reports whether it is a record by itself.
func (r *Reader) readAux(rec *Record) bool {
	name := r.readString(&r.name)
	value := r.readString(&r.content)
	if string(name) != AuxActiveTimes {
		rec.Kind = Aux
		rec.Name = name
		rec.Value = value
		return true
	}
	if len(r.activeTimes) <= r.keepMax { // Beyond that, the stream is skipped.
		r.activeTimes = append(r.activeTimes, value...)
	}
	return false
}

// appendActiveTimes completes the value that has just been read.
func (r *Reader) appendActiveTimes(form byte) {
	times := r.activeTimes
	r.activeTimes = nil
	switch {
	case form != TypeStream7:
	case len(r.raw)+len(times) > r.keepMax:
		r.drops = true
	default:
		r.raw = append(r.raw, times...)
	}
}
