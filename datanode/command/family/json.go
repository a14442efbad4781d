package family

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/internal/value/jsonpath"
	"github.com/atolldb/atoll/datanode/store"
)

// jsonSince is the first Redis that includes the JSON commands, which were a separate module before.
const jsonSince = "8.0.0"

func jsonSpecs() []Spec {
	read, update := At("1 RO access"), At("1 RW access update")
	specs := []Spec{
		{Name: "json.arrappend", Arity: -4, Flags: flagsGrow, Keys: At("1 RW insert"), Summary: "Adds values to the end of JSON arrays.", Run: onJSON(jsonArrAppend), Unsent: jsonUnsent},
		{Name: "json.arrindex", Arity: -4, Flags: flagsRead, Keys: read, Summary: "Finds the first position of a value in JSON arrays.", Run: onJSON(jsonArrIndex)},
		{Name: "json.arrinsert", Arity: -5, Flags: flagsGrow, Keys: At("1 RW insert"), Summary: "Inserts values into JSON arrays before an index.", Run: onJSON(jsonArrInsert), Unsent: jsonUnsent},
		{Name: "json.arrlen", Arity: -2, Flags: flagsRead, Keys: read, Summary: "Returns the lengths of JSON arrays.", Run: onJSON(jsonArrLen)},
		{Name: "json.arrpop", Arity: -2, Flags: flagsWrite, Keys: At("1 RW access delete"), Summary: "Removes and returns one element of JSON arrays, by default the last.", Run: onJSON(jsonArrPop)},
		{Name: "json.arrtrim", Arity: 5, Flags: flagsWrite, Keys: At("1 RW delete"), Summary: "Keeps only a range of the elements of JSON arrays.", Run: onJSON(jsonArrTrim)},
		{Name: "json.clear", Arity: -2, Flags: flagsWrite, Keys: At("1 RW delete"), Summary: "Empties JSON arrays and objects, and sets numbers to 0.", Run: onJSON(jsonClear)},
		{Name: "json.debug", Arity: -2, Traits: TraitAPI, Flags: flagsRead, Keys: At("2 RO"), Summary: "Returns the sizes of JSON values in bytes.", Run: onJSON(jsonDebug)},
		{Name: "json.del", Arity: -2, Flags: flagsWrite, Keys: At("1 RW delete"), Summary: "Deletes JSON values, by default the whole document.", Run: onJSON(jsonDel)},
		{Name: "json.forget", Arity: -2, Flags: flagsWrite, Keys: At("1 RW delete"), Summary: "Another name of JSON.DEL.", Run: onJSON(jsonDel)},
		{Name: "json.get", Arity: -2, Flags: flagsRead, Keys: read, Summary: "Reads values of a JSON document as text.", Run: onJSON(jsonGet)},
		{Name: "json.info", Arity: 2, Flags: flagsRead, Keys: At("1 RO"), Summary: "Returns the storage format of a JSON document, as in Kvrocks.", Run: onJSON(jsonInfo)},
		{Name: "json.merge", Arity: -4, Flags: flagsGrow, Keys: At("1 RW update"), Summary: "Applies a merge patch to JSON values.", Run: onJSON(jsonMerge), Unsent: jsonUnsent},
		{Name: "json.mget", Arity: -3, Flags: flagsRead, Keys: At("1..-2 RO access"), Summary: "Reads the values at one path in several JSON documents.", Run: onJSON(jsonMGet)},
		{Name: "json.mset", Arity: -4, Flags: flagsGrow, Keys: At("1..-1%3 RW update"), Summary: "Writes values of several JSON documents at once.", Run: onJSON(jsonMSet), Unsent: jsonMSetUnsent},
		{Name: "json.numincrby", Arity: 4, Flags: flagsWrite, Keys: update, Summary: "Adds a number to JSON numbers.", Run: onJSON(jsonArithmetic('+')), Unsent: jsonNumberUnsent},
		{Name: "json.nummultby", Arity: 4, Flags: flagsWrite, Keys: update, Summary: "Multiplies JSON numbers by a number.", Run: onJSON(jsonArithmetic('*')), Unsent: jsonNumberUnsent},
		{Name: "json.numpowby", Arity: 4, Flags: flagsWrite, Keys: update, Summary: "Raises JSON numbers to a power.", Run: onJSON(jsonArithmetic('^')), Unsent: jsonNumberUnsent},
		{Name: "json.objkeys", Arity: -2, Flags: flagsRead, Keys: read, Summary: "Lists the names of the members of JSON objects.", Run: onJSON(jsonObjKeys)},
		{Name: "json.objlen", Arity: -2, Flags: flagsRead, Keys: read, Summary: "Counts the members of JSON objects.", Run: onJSON(jsonObjLen)},
		{Name: "json.resp", Arity: -2, Flags: flagsRead, Keys: read, Summary: "Reads JSON values as nested replies.", Run: onJSON(jsonResp)},
		{Name: "json.set", Arity: -4, Flags: flagsGrow, Keys: At("1 RW update"), Summary: "Writes a JSON document, or values within it.", Run: onJSON(jsonSet), Unsent: jsonUnsent},
		{Name: "json.strappend", Arity: -3, Flags: flagsGrow, Keys: At("1 RW insert"), Summary: "Adds text to the end of JSON strings.", Run: onJSON(jsonStrAppend), Unsent: jsonUnsent},
		{Name: "json.strlen", Arity: -2, Flags: flagsRead, Keys: read, Summary: "Returns the lengths of JSON strings in bytes.", Run: onJSON(jsonStrLen)},
		{Name: "json.toggle", Arity: -2, Flags: flagsWrite, Keys: update, Summary: "Inverts JSON booleans.", Run: onJSON(jsonToggle), Unsent: jsonToggleUnsent},
		{Name: "json.type", Arity: -2, Flags: flagsRead, Keys: read, Summary: "Returns the types of JSON values.", Run: onJSON(jsonType)},
	}
	for i := range specs {
		specs[i].Since = jsonSince
	}
	return specs
}

// Redis' JSON commands have errors of their own for common mistakes, and some of them have no code.
const (
	errJSONWrongType  = Error("Existing key has wrong Redis type")
	errJSONEncoding   = Error("Couldn't parse as UTF-8 string")
	errJSONInteger    = Error("Couldn't parse as integer")
	errJSONOverflow   = Error("ERR numeric overflow")
	errJSONNoKey      = Error("ERR could not perform this operation on a key that doesn't exist")
	errJSONNoPath     = Error("ERR Path does not exist")
	errJSONNoArray    = errJSONNoPath + " or not an array"
	errJSONNoObject   = errJSONNoPath + " or not an object"
	errJSONExpected   = Error("WRONGTYPE wrong type of path value - expected ")
	errJSONProjection = Error("ERR computed/projection expressions are only supported by JSON.GET/JSON.MGET/JSON.RESP")
)

// jsonError turns the errors of the JSON packages into replies, and returns other errors unchanged.
func jsonError(err error) error {
	reply := func(format string, bounds ...any) error { return Error(fmt.Sprintf(format, bounds...)) }
	var (
		text      *jsondoc.SyntaxError
		path      *jsonpath.SyntaxError
		precision jsondoc.RangeError
	)
	switch {
	case errors.As(err, &text) && text.Problem == jsondoc.TooDeep:
		return reply("%s: the limit is %d nested arrays and objects", err, jsondoc.DepthMax)
	case text != nil, errors.As(err, &path), errors.As(err, &precision):
		return Error(err.Error())
	case errors.Is(err, datatype.ErrWrongType):
		return errJSONWrongType
	case errors.Is(err, jsondoc.ErrEncoding):
		return errJSONEncoding
	case errors.Is(err, jsonpath.ErrLength):
		return reply("ERR the path is too long: the limit is %d bytes and %d levels of nesting", jsonpath.BytesMax, jsonpath.NestingMax)
	case errors.Is(err, jsonpath.ErrPattern):
		return reply("ERR a regular expression in the path is too long: the limit is %d bytes", jsonpath.PatternBytesMax)
	}
	return err
}

// jsonCall is the working state of one JSON command. It is a part of dataCall, so its buffers are reused.
type jsonCall struct {
	jsonpath.Evaluator
	*Ctx
	space *datatype.Space
	doc   datatype.JSON // The document that was opened last.
	path  jsonpath.Path // The path that was parsed last.
	root  [1][]byte     // The default list of paths of JSON.GET.
	text  []byte        // For building a reply.
}

// onJSON adapts a JSON command to the signature of Spec.Run. If the command returns an error or is aborted, the error
// replaces whatever it has replied. So a command builds its new documents and its reply first, and writes last.
func onJSON(run func(*jsonCall) error) func(*Ctx) {
	return onData(func(c *Ctx, w *dataCall) {
		j, start := &w.json, c.Out.Len()
		j.Ctx, j.space = c, &w.Space
		j.Reset(c.Tx)
		j.Work = store.WorkBudget(c.Tx)
		j.GrantStepsForBytes(totalBytes(c.Args))
		if err := jsondoc.Catch(func() error { return run(j) }); err != nil {
			c.Out.Truncate(start)
			c.Fail(jsonError(err))
		}
		j.End()
		j.path.TrimBuffers()
		j.dropBuffers()
		j.Ctx = nil
	})
}

// dropBuffers forgets the open document, and frees the reply's buffer if it is large.
func (j *jsonCall) dropBuffers() {
	if j.doc = (datatype.JSON{}); cap(j.text) > stringListRetainBytes {
		j.text = nil
	}
}

func totalBytes(args [][]byte) (n int) {
	for _, arg := range args {
		n += len(arg)
	}
	return n
}

// arityError returns the error for a wrong number of arguments that the spec's arity doesn't catch.
func (j *jsonCall) arityError() error {
	return Error("ERR wrong number of arguments for '" + j.Spec.Name + "' command")
}

// pathAt returns the path in Args[i]. The default is the root in the legacy syntax.
func (j *jsonCall) pathAt(i int) []byte {
	if i < len(j.Args) {
		return j.Args[i]
	}
	return []byte(".")
}

// parseInts parses the arguments from Args[first] on into the targets. A target without an argument keeps its value.
func (j *jsonCall) parseInts(first int, targets ...*int64) error {
	for i, target := range targets[:max(0, min(len(targets), len(j.Args)-first))] {
		var ok bool
		if *target, ok = datatype.ParseInt(j.Args[first+i]); !ok {
			return errJSONInteger
		}
	}
	return nil
}

// open reads the document at key into j.doc.
func (j *jsonCall) open(key []byte) error {
	err := j.space.JSON(key, &j.doc)
	j.GrantStepsForBytes(len(j.doc.Text))
	j.SpendSteps(len(j.doc.Text) / 8)
	return err
}

// parsePath parses a path into j.path, and refuses a projection.
func (j *jsonCall) parsePath(path []byte) error {
	err := j.path.Parse(&j.Scanner, path)
	if j.path.IsProjection() {
		return errJSONProjection
	}
	return err
}

// findMatches opens the document at the command's first key, which must exist, and returns the matches of a path.
func (j *jsonCall) findMatches(path []byte) ([]jsondoc.Node, error) {
	if err := j.open(j.Args[1]); err != nil || j.doc.Text == nil {
		return nil, cmp.Or[error](err, errJSONNoKey)
	}
	if err := j.parsePath(path); err != nil {
		return nil, err
	}
	return j.Select(&j.path, j.doc.Text), nil
}

// isMalformed reports whether err is a path's syntax error, which some of Redis' commands treat like a path without a
// match.
func isMalformed(err error) bool {
	_, ok := errors.AsType[*jsonpath.SyntaxError](err)
	return ok
}
