package family

import (
	"cmp"
	"errors"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

// jsonQuery describes a command that replies with one fact about each match of a path, or about the first match of a
// legacy path. Redis' commands differ in what they reply if there is nothing to describe. An empty Error means nil.
type jsonQuery struct {
	kinds     jsondoc.Kind // For other matches of a JSONPath, the reply is nil.
	projected bool         // The command accepts projections.
	noKey     Error        // For a JSONPath.

	legacyNoKey, noMatch, wrongKind Error // For a legacy path.
}

// runQuery runs q on the key in Args[at] and the path after it. It calls reply for each match that has one of q's kinds.
func (j *jsonCall) runQuery(at int, q jsonQuery, reply func(jsondoc.Value)) error {
	if err := j.open(j.Args[at]); err != nil {
		return err
	}
	err := j.parsePath(j.pathAt(at + 1))
	switch {
	case j.doc.Text == nil && j.path.Legacy:
		return j.errorOrReplyNil(q.legacyNoKey)
	case j.doc.Text == nil:
		return j.errorOrReplyNil(q.noKey)
	case j.path.Legacy && q.noMatch == "" && isMalformed(err):
		j.Out.Null()
		return nil
	case err != nil && !(q.projected && errors.Is(err, errJSONProjection)):
		return err
	}
	nodes := j.Select(&j.path, j.doc.Text)
	switch {
	case !j.path.Legacy || j.path.IsProjection():
		j.Out.Array(len(nodes))
	case len(nodes) == 0:
		return j.errorOrReplyNil(q.noMatch)
	case !nodes[0].Value.Is(q.kinds):
		return q.wrongKind
	default:
		nodes = nodes[:1]
	}
	for _, n := range nodes {
		if n.Value.Is(q.kinds) {
			reply(n.Value)
		} else {
			j.Out.Null()
		}
	}
	return nil
}

// errorOrReplyNil returns e, or replies with nil if e is empty.
func (j *jsonCall) errorOrReplyNil(e Error) error {
	if e != "" {
		return e
	}
	j.Out.Null()
	return nil
}

func (j *jsonCall) replyLen(v jsondoc.Value) { j.Out.Int(int64(j.Len(v))) }

func jsonArrLen(j *jsonCall) error {
	return j.runQuery(1, jsonQuery{kinds: jsondoc.Array, noKey: errJSONNoKey, noMatch: errJSONNoPath, wrongKind: errJSONNoArray}, j.replyLen)
}

func jsonObjLen(j *jsonCall) error {
	return j.runQuery(1, jsonQuery{kinds: jsondoc.Object, noKey: errJSONNoObject, wrongKind: errJSONExpected + "object"}, j.replyLen)
}

func jsonStrLen(j *jsonCall) error {
	q := jsonQuery{kinds: jsondoc.String, noKey: errJSONNoKey, noMatch: errJSONNoPath, wrongKind: errJSONExpected + "string"}
	return j.runQuery(1, q, func(v jsondoc.Value) { j.Out.Int(int64(len(j.Unquote(v)))) })
}

func jsonObjKeys(j *jsonCall) error {
	return j.runQuery(1, jsonQuery{kinds: jsondoc.Object, noKey: errJSONNoKey, wrongKind: errJSONNoObject}, func(v jsondoc.Value) {
		j.Out.Array(j.Len(v))
		for name := range j.Items(v) {
			j.Out.Bulk(j.Unquote(name))
		}
	})
}

func jsonType(j *jsonCall) error {
	if j.Out.Proto() >= 3 {
		j.Out.Array(1)
	}
	return j.runQuery(1, jsonQuery{kinds: jsondoc.AnyKind}, func(v jsondoc.Value) { j.Out.BulkString(j.TypeName(v)) })
}

func jsonResp(j *jsonCall) error {
	q := jsonQuery{kinds: jsondoc.AnyKind, noMatch: errJSONNoPath, projected: true}
	return j.runQuery(1, q, func(v jsondoc.Value) { j.replyValue(v, jsonAsLists, nil) })
}

// jsonArrIndex searches the elements from start up to, but not including, stop. A stop of 0 means the end.
func jsonArrIndex(j *jsonCall) error {
	var start, stop int64
	if err := j.parseInts(4, &start, &stop); err != nil || len(j.Args) > 6 {
		return cmp.Or(err, j.arityError())
	}
	wanted, err := j.parseOperand(j.Args[3])
	if err != nil {
		return err
	}
	q := jsonQuery{kinds: jsondoc.Array, noKey: errJSONNoPath, legacyNoKey: errJSONNoPath, noMatch: errJSONNoPath, wrongKind: errJSONExpected + "array"}
	return j.runQuery(1, q, func(array jsondoc.Value) {
		n := j.Len(array)
		i, from, to := 0, clampIndex(start, n), n
		if stop != 0 {
			to = clampIndex(stop, n)
		}
		if stop >= int64(n) {
			to = n
		}
		for _, element := range j.Items(array) {
			if from <= i && i < to && j.Equal(element, wanted) {
				j.Out.Int(int64(i))
				return
			}
			i++
		}
		j.Out.Int(-1)
	})
}

// clampIndex returns the position in an array of n elements that is nearest to index, which counts from the end if it
// is negative. It returns 0 for an empty array.
func clampIndex(index int64, n int) int {
	if index < 0 {
		index += int64(n)
	}
	return int(max(0, min(index, int64(n-1))))
}

// parseOperand parses a JSON argument that is not stored as it is. For those, Redis gives syntax errors a code.
func (j *jsonCall) parseOperand(arg []byte) (jsondoc.Value, error) {
	v, err := j.Compact(arg)
	if _, ok := errors.AsType[*jsondoc.SyntaxError](err); ok {
		return nil, Error("ERR " + jsonError(err).Error())
	}
	return v, err
}

func jsonDebug(j *jsonCall) error {
	switch {
	case is(j.Args[1], "help"):
		j.Out.Array(2)
		j.Out.BulkString("MEMORY <key> [path] - reports memory usage")
		j.Out.BulkString("HELP                - this message")
		return nil
	case !is(j.Args[1], "memory"):
		return Error("ERR unknown subcommand - try `JSON.DEBUG HELP`")
	case len(j.Args) < 3:
		return j.arityError()
	}
	q := jsonQuery{kinds: jsondoc.AnyKind, noKey: errJSONNoKey, legacyNoKey: errJSONNoKey, noMatch: errJSONNoPath}
	switch err := j.runQuery(2, q, func(v jsondoc.Value) { j.Out.Int(int64(len(j.TrimTrailingText(v)))) }); {
	case !errors.Is(err, errJSONNoKey):
		return err
	case j.path.Legacy:
		j.Out.Int(0)
	default:
		j.Out.Array(0)
	}
	return nil
}

func jsonInfo(j *jsonCall) error {
	if err := j.open(j.Args[1]); err != nil || j.doc.Text == nil {
		return cmp.Or[error](err, errJSONNoKey)
	}
	j.Out.Array(2)
	j.Out.BulkString("storage_format")
	j.Out.BulkString("json")
	return nil
}
