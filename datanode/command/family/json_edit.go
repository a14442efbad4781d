package family

import (
	"bytes"
	"strconv"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

// jsonResult is the outcome of editing one match, which is a count or a value.
type jsonResult struct {
	edited bool // False for a match of another kind.
	count  int
	value  jsondoc.Value
}

// jsonEdit describes a command that edits each match of a path, and replies with a result for each. For a legacy path
// it edits all matches too, but replies with one result.
type jsonEdit struct {
	kinds   jsondoc.Kind
	noMatch Error // The error if a legacy path has no match of these kinds.
	// shifts is true if the command moves elements of arrays. That changes which result a legacy path gets.
	shifts bool
	edit   jsonEditFunc
}

// jsonEditFunc appends the new text of the node n to dst, and fills in r. old is exactly the node's current text.
type jsonEditFunc func(dst []byte, n jsondoc.Node, old jsondoc.Value, r *jsonResult) ([]byte, error)

// applyEdit returns the new document, which is nil if nothing was edited, and the results.
func (j *jsonCall) applyEdit(path []byte, e jsonEdit) (jsondoc.Value, []jsonResult, error) {
	nodes, err := j.findMatches(path)
	if err != nil {
		return nil, nil, err
	}
	results := jsondoc.Grow(&j.Scanner, []jsonResult(nil), len(nodes))[:len(nodes)]
	text := j.Rewrite(j.doc.Text, nodes, e.kinds, func(dst []byte, old jsondoc.Value, i int) []byte {
		results[i].edited = true
		if dst, err = e.edit(dst, nodes[i], old, &results[i]); err != nil {
			panic(jsondoc.Abort{Err: err})
		}
		return dst
	})
	switch {
	case !j.path.Legacy || e.noMatch == "":
		return text, results, nil
	case text == nil:
		return nil, nil, e.noMatch
	}
	last := -1
	for i := range nodes {
		if results[i].edited && (last < 0 || !e.shifts || !j.isEditedAfter(nodes[last], nodes[i])) {
			last = i
		}
	}
	return text, results[last : last+1], nil
}

// isEditedAfter reports whether Redis edits the array a after the array b. It goes from inner values to outer ones,
// through arrays backwards, and through objects by name.
func (j *jsonCall) isEditedAfter(a, b jsondoc.Node) bool {
	v := jsondoc.Value(j.doc.Text)
	for len(v) != len(a.Value) && len(v) != len(b.Value) {
		var nameA, nameB, itemA, itemB jsondoc.Value // The items of v that contain a and b.
		for name, item := range j.Items(v) {
			if len(item) >= len(a.Value) {
				nameA, itemA = name, item
			}
			if len(item) >= len(b.Value) {
				nameB, itemB = name, item
			}
		}
		switch {
		case len(itemA) == len(itemB):
			v = itemA
		case nameA == nil:
			return len(itemA) > len(itemB)
		default:
			return bytes.Compare(j.Unquote(nameA), j.Unquote(nameB)) > 0
		}
	}
	return len(v) != len(b.Value)
}

// editAndReplyCounts runs an edit whose results are counts.
func (j *jsonCall) editAndReplyCounts(path []byte, e jsonEdit) error {
	text, results, err := j.applyEdit(path, e)
	if err != nil {
		return err
	}
	j.replyCounts(results)
	return j.save(text, j.Spec.Name)
}

func (j *jsonCall) replyCounts(results []jsonResult) {
	if !j.path.Legacy {
		j.Out.Array(len(results))
	}
	for _, r := range results {
		j.Out.intOrNull(int64(r.count), r.edited)
	}
}

// replyResults replies with the values of the results, and with nil for those that have none.
func (j *jsonCall) replyResults(results []jsonResult, format jsonFormat) {
	for _, r := range results {
		if r.value == nil {
			j.Out.Null()
		} else {
			j.replyValue(r.value, format, nil)
		}
	}
}

// jsonArithmetic returns the command that applies an operator of jsondoc.Calculate. In RESP3 its reply is an array
// of numbers, even for a legacy path. In RESP2 it is JSON text.
func jsonArithmetic(operator byte) func(*jsonCall) error {
	return func(j *jsonCall) error {
		e := jsonEdit{kinds: jsondoc.Numeric, edit: j.arithmeticEdit(operator)}
		if j.Out.Proto() < 3 {
			e.noMatch = errJSONNoPath + " or does not contains a number"
		}
		text, results, err := j.applyEdit(j.Args[2], e)
		switch {
		case err != nil:
			return err
		case j.Out.Proto() >= 3:
			j.Out.Array(len(results))
			j.replyResults(results, jsonExpandAll)
		case j.path.Legacy:
			j.Out.Bulk(results[0].value)
		default:
			j.text = append(j.text[:0], '[')
			for _, r := range results {
				if r.value == nil {
					r.value = jsondoc.Value("null")
				}
				j.text = j.AppendItem(j.text, nil, r.value)
			}
			j.Out.Bulk(j.AppendByte(j.text, ']'))
		}
		return j.save(text, j.Spec.Name)
	}
}

// arithmeticEdit returns the edit of jsonArithmetic. As in Redis, a bad operand is only an error if a number matches.
func (j *jsonCall) arithmeticEdit(operator byte) jsonEditFunc {
	var right jsondoc.Number
	operand, err := j.parseOperand(j.Args[3])
	if err == nil && operand.Is(jsondoc.Numeric) {
		right = j.Number(operand)
	} else if err == nil {
		err = Error("bad input number")
	}
	isInteger := func(v jsondoc.Value, n jsondoc.Number) bool { return n.IsInt || n.Float >= 1<<63 && j.ExceedsInt64(v) }
	return func(dst []byte, node jsondoc.Node, old jsondoc.Value, r *jsonResult) ([]byte, error) {
		left := j.Number(old)
		switch n := jsondoc.Calculate(left, operator, right); {
		case err != nil:
			return nil, err
		case !n.IsInt && node.Depth > 0 && node.Lead == 0 && isInteger(old, left) && isInteger(operand, right):
			// As in Redis, the elements of an array also have the range of unsigned integers.
			if r.value = j.CalculateWideInt(old, operator, operand); r.value == nil {
				return nil, errJSONOverflow
			}
		case !n.IsInt && left.IsInt && right.IsInt:
			return nil, errJSONOverflow
		case !n.Finite():
			return nil, Error("ERR result is not a number")
		default:
			r.value = j.AppendNumber(nil, n)
		}
		return j.Append(dst, r.value), nil
	}
}

func jsonToggle(j *jsonCall) error {
	if len(j.Args) > 3 {
		return j.arityError()
	}
	text, results, err := j.applyEdit(j.pathAt(2), jsonEdit{kinds: jsondoc.Bool, noMatch: errJSONNoPath + " or not a bool",
		edit: func(dst []byte, _ jsondoc.Node, old jsondoc.Value, r *jsonResult) ([]byte, error) {
			r.count = int(bit(!old.True()))
			return j.Append(dst, []byte(strconv.FormatBool(!old.True()))), nil
		}})
	switch {
	case err != nil:
		return err
	case j.path.Legacy:
		j.Out.BulkString(strconv.FormatBool(results[0].count == 1))
	default:
		j.replyCounts(results)
	}
	return j.save(text, j.Spec.Name)
}

func jsonStrAppend(j *jsonCall) error {
	path, arg := j.pathAt(2), j.Args[min(3, len(j.Args)-1)]
	if len(j.Args) == 3 {
		path = j.pathAt(3)
	}
	suffix, err := j.parseOperand(arg)
	if err == nil && !suffix.Is(jsondoc.String) {
		err = errJSONExpected + "string"
	}
	return j.editAndReplyCounts(path, jsonEdit{kinds: jsondoc.String, noMatch: errJSONNoPath + " or not a string",
		edit: func(dst []byte, _ jsondoc.Node, old jsondoc.Value, r *jsonResult) ([]byte, error) {
			if err != nil { // As in Redis, a bad suffix is only an error if a string matches.
				return nil, err
			}
			start := len(dst)
			dst = j.Append(dst, old[:len(old)-1], suffix[1:])
			r.count = len(j.Unquote(dst[start:]))
			return dst, nil
		}})
}
