package family

import (
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/internal/value/jsonpath"
)

func jsonArrAppend(j *jsonCall) error { return j.insertIntoArrays(j.Args[3:], nil) }

func jsonArrInsert(j *jsonCall) error {
	var index int64
	if err := j.parseInts(3, &index); err != nil {
		return err
	}
	return j.insertIntoArrays(j.Args[4:], &index)
}

// insertIntoArrays inserts values into arrays before index, or at their end if index is nil.
func (j *jsonCall) insertIntoArrays(args [][]byte, index *int64) error {
	values := []byte("[")
	for _, arg := range args {
		value, err := j.Compact(arg)
		if err != nil {
			return err
		}
		values = j.AppendItem(values, nil, value)
	}
	values = j.AppendByte(values, ']')
	depth, values := j.Depth(values), values[1:len(values)-1]
	return j.editAndReplyCounts(j.Args[2], jsonEdit{kinds: jsondoc.Array, noMatch: errJSONNoArray, shifts: index != nil,
		edit: func(dst []byte, n jsondoc.Node, old jsondoc.Value, r *jsonResult) ([]byte, error) {
			checkJSONDepth(n, depth)
			length := j.Len(old)
			if r.count = length + len(args); index == nil {
				return j.AppendContainerPlusItem(dst, old, nil, values), nil
			}
			at := *index
			if at < 0 {
				at += int64(length)
			}
			if at < 0 || at > int64(length) {
				return nil, Error("ERR index out of bounds")
			}
			return j.AppendArray(dst, j.Slice(old, 0, int(at)), values, j.Slice(old, int(at), length)), nil
		}})
}

// jsonArrTrim keeps the elements from start to stop, both included.
func jsonArrTrim(j *jsonCall) error {
	var start, stop int64
	if err := j.parseInts(3, &start, &stop); err != nil {
		return err
	}
	return j.editAndReplyCounts(j.Args[2], jsonEdit{kinds: jsondoc.Array, noMatch: errJSONNoArray, shifts: true,
		edit: func(dst []byte, _ jsondoc.Node, old jsondoc.Value, r *jsonResult) ([]byte, error) {
			length := j.Len(old)
			from, to := clampIndex(start, length), min(clampIndex(stop, length)+1, length)
			if start >= int64(length) {
				from = length
			}
			r.count = max(0, to-from)
			return j.AppendArray(dst, j.Slice(old, from, to)), nil
		}})
}

// parsePopOptions parses the optional format of JSON.ARRPOP, and returns the position of its path.
func (j *jsonCall) parsePopOptions() (format jsonFormat, at int, err error) {
	if len(j.Args) < 4 || !is(j.Args[2], "format") {
		return jsonAsText, 2, nil
	}
	format, err = parseJSONFormat(j.Args[3], "STRINGS")
	switch {
	case err == nil && j.Out.Proto() < 3:
		err = errJSONFormatRESP2
	case format != jsonAsText && jsonpath.IsLegacy(j.pathAt(4)):
		err = Error("Legacy paths are supported only with FORMAT STRINGS")
	}
	return format, 4, err
}

func jsonArrPop(j *jsonCall) error {
	format, at, err := j.parsePopOptions()
	if err != nil {
		return err
	}
	index, popped := int64(-1), false
	if j.parseInts(at+1, &index) != nil {
		index = -1 // Redis ignores an index that is no integer.
	}
	text, results, err := j.applyEdit(j.pathAt(at), jsonEdit{kinds: jsondoc.Array, noMatch: errJSONNoArray, shifts: true,
		edit: func(dst []byte, _ jsondoc.Node, old jsondoc.Value, r *jsonResult) ([]byte, error) {
			length := j.Len(old)
			if length == 0 {
				return j.Append(dst, old), nil
			}
			i := clampIndex(index, length)
			r.value, popped = j.Append(nil, j.Slice(old, i, i+1)), true
			return j.AppendArray(dst, j.Slice(old, 0, i), j.Slice(old, i+1, length)), nil
		}})
	if err != nil {
		return err
	}
	if !j.path.Legacy {
		j.Out.Array(len(results))
	}
	if j.replyResults(results, format); !popped && !j.path.Legacy {
		return nil
	}
	return j.save(text, j.Spec.Name)
}
