package family

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/internal/value/jsonpath"
)

const (
	errJSONFormat      = Error("ERR wrong reply format")
	errJSONFormatRESP2 = Error("ERR FORMAT argument is not supported on RESP2")
)

// jsonFormat says how a value is written as a reply.
type jsonFormat uint8

const (
	jsonAsText    jsonFormat = iota // As JSON text: FORMAT STRING or STRINGS.
	jsonExpandOne                   // Numbers, booleans and null as RESP3 types, and the rest as text: FORMAT EXPAND1.
	jsonExpandAll                   // Everything as RESP3 types: FORMAT EXPAND.
	jsonAsLists                     // In the form of JSON.RESP, which needs only RESP2 types.
)

// parseJSONFormat parses the argument of FORMAT. text is the command's name for jsonAsText.
func parseJSONFormat(arg []byte, text string) (jsonFormat, error) {
	switch string(arg) {
	case text:
		return jsonAsText, nil
	case "EXPAND1":
		return jsonExpandOne, nil
	case "EXPAND":
		return jsonExpandAll, nil
	}
	return 0, errJSONFormat
}

// jsonGetOptions are the arguments of JSON.GET after its key.
type jsonGetOptions struct {
	paths  [][]byte
	format jsonFormat
	layout jsondoc.Layout
}

// parseGetOptions parses the options and the paths, which may come in any order.
func (j *jsonCall) parseGetOptions(o *jsonGetOptions) (err error) {
	for i := 2; i < len(j.Args); i++ {
		var value *[]byte
		switch arg := j.Args[i]; {
		case is(arg, "noescape"):
			continue
		case is(arg, "indent"):
			value = &o.layout.Indent
		case is(arg, "newline"):
			value = &o.layout.Newline
		case is(arg, "space"):
			value = &o.layout.Space
		case !is(arg, "format") && o.paths == nil:
			o.paths = j.Args[i : i+1 : i+1] // A single path takes no allocation.
			continue
		case !is(arg, "format"):
			o.paths = append(jsondoc.Grow(&j.Scanner, o.paths, 1), arg)
			continue
		case j.Out.Proto() < 3 && len(o.paths) == 0:
			return errJSONFormatRESP2
		}
		if i++; i == len(j.Args) {
			return j.arityError()
		}
		if value != nil {
			*value = j.Args[i]
		} else if o.format, err = parseJSONFormat(j.Args[i], "STRING"); err != nil {
			return err
		}
	}
	return nil
}

func jsonGet(j *jsonCall) error {
	var o jsonGetOptions
	if err := j.parseGetOptions(&o); err != nil {
		return err
	}
	if len(o.paths) == 0 {
		j.root[0] = append(j.root[0][:0], '.')
		o.paths = j.root[:]
	}
	if err := j.open(j.Args[1]); err != nil || j.doc.Text == nil {
		j.Out.Null()
		return err
	}
	if o.format != jsonAsText && j.Out.Proto() >= 3 {
		return j.replyExpanded(&o)
	}
	var text jsondoc.Value
	var err error
	if len(o.paths) > 1 {
		text, err = j.textOfMatchesByPath(o.paths)
	} else if err = j.path.Parse(&j.Scanner, o.paths[0]); err == nil {
		text, err = j.textOfMatches()
	}
	if err == nil {
		j.replyText(text, &o.layout)
	}
	return err
}

// textOfMatches returns the first match of a legacy path, and otherwise an array of all matches.
func (j *jsonCall) textOfMatches() (jsondoc.Value, error) {
	switch nodes := j.Select(&j.path, j.doc.Text); {
	case !j.path.Legacy || j.path.IsProjection():
		j.text = j.AppendNodes(j.text[:0], nodes)
		return j.text, nil
	case len(nodes) > 0:
		return j.Text(nodes[0]), nil
	}
	return nil, errJSONNoPath
}

// textOfMatchesByPath returns an object with a member for each path. One JSONPath among them makes all results arrays. As in
// Redis, malformed paths are left out.
func (j *jsonCall) textOfMatchesByPath(paths [][]byte) (jsondoc.Value, error) {
	legacy := true
	for _, path := range paths {
		legacy = legacy && jsonpath.IsLegacy(path)
	}
	object, seen := []byte("{"), make(map[string]bool)
	for _, path := range paths {
		if err := j.path.Parse(&j.Scanner, path); isMalformed(err) || seen[string(path)] {
			continue
		} else if err != nil {
			return nil, err
		}
		j.path.Legacy = legacy
		text, err := j.textOfMatches()
		if err != nil {
			return nil, err
		}
		j.ChargeWorking(len(path) + mapEntryBytes)
		seen[string(path)] = true
		object = j.AppendItem(object, jsondoc.AppendString(nil, path), text)
	}
	return j.AppendByte(object, '}'), nil
}

// replyExpanded replies with an array for each path, which holds its matches as RESP3 types.
func (j *jsonCall) replyExpanded(o *jsonGetOptions) error {
	j.Out.Array(len(o.paths))
	for _, path := range o.paths {
		if err := j.path.Parse(&j.Scanner, path); err != nil {
			return err
		}
		nodes := j.Select(&j.path, j.doc.Text)
		j.Out.Array(len(nodes))
		for _, n := range nodes {
			j.replyValue(n.Value, o.format, &o.layout)
		}
	}
	return nil
}

// replyText replies with JSON text. layout may be nil.
func (j *jsonCall) replyText(text jsondoc.Value, layout *jsondoc.Layout) {
	if layout != nil && !layout.IsCompact() {
		text = j.AppendIndented(nil, text, layout)
	}
	j.Out.Bulk(text)
}

// replyValue replies with a value in a format. layout applies to what is written as text, and may be nil.
func (j *jsonCall) replyValue(v jsondoc.Value, format jsonFormat, layout *jsondoc.Layout) {
	switch kind := v.Kind(); {
	case format == jsonAsText || format == jsonExpandOne && v.Is(jsondoc.String|jsondoc.Container):
		j.replyText(j.TrimTrailingText(v), layout)
	case kind == jsondoc.Null:
		j.Out.Null()
	case kind == jsondoc.Bool && format == jsonAsLists:
		j.Out.SimpleString(strconv.FormatBool(v.True()))
	case kind == jsondoc.Bool:
		j.Out.Bool(v.True())
	case kind == jsondoc.String:
		j.Out.Bulk(j.Unquote(v))
	case kind == jsondoc.Numeric:
		if n := j.Number(v); n.IsInt {
			j.Out.Int(n.Int)
		} else {
			j.Out.double(appendShortDouble(nil, n.Float))
		}
	default:
		j.replyContainer(v, format)
	}
}

// appendShortDouble appends a finite number as Redis 8 writes a double in a reply: with the fewest digits that identify
// it, and with an exponent only if that saves several zeros.
func appendShortDouble(dst []byte, f float64) []byte {
	mantissa, power, _ := strings.Cut(strconv.FormatFloat(math.Abs(f), 'e', -1, 64), "e")
	exponent, _ := strconv.Atoi(power)
	zeros := exponent - max(0, len(mantissa)-len("1.")) // After the last digit. It is negative for a fraction.
	switch {
	case zeros >= 0 && math.Abs(f) <= 1<<62:
		return strconv.AppendFloat(dst, f, 'f', 0, 64)
	case -7 < zeros && zeros <= 7, zeros < 0 && -4 < exponent && exponent < 4:
		return strconv.AppendFloat(dst, f, 'f', -1, 64)
	case f < 0:
		dst = append(dst, '-')
	}
	return fmt.Appendf(dst, "%se%+d", mantissa, exponent)
}

func (j *jsonCall) replyContainer(v jsondoc.Value, format jsonFormat) {
	switch n, object := j.Len(v), v.Is(jsondoc.Object); {
	case format == jsonAsLists && object:
		j.Out.Array(1 + 2*n)
		j.Out.SimpleString("{")
	case format == jsonAsLists:
		j.Out.Array(1 + n)
		j.Out.SimpleString("[")
	case object:
		j.Out.Map(n)
	default:
		j.Out.Array(n)
	}
	for name, item := range j.Items(v) {
		if name != nil {
			j.Out.Bulk(j.Unquote(name))
		}
		j.replyValue(item, format, nil)
	}
}

// jsonMGet replies with nil for a key of another type and for a malformed path, as for a missing key.
func jsonMGet(j *jsonCall) error {
	keys := j.Args[1 : len(j.Args)-1]
	malformed := j.path.Parse(&j.Scanner, j.Args[len(j.Args)-1])
	if malformed != nil && !isMalformed(malformed) {
		return malformed
	}
	j.Out.Array(len(keys))
	needed := j.Tx.WorkingBytes() // The memory of the path.
	for _, key := range keys {
		j.Tx.WithTemporaryRead(j.DB, key, func() {
			if j.open(key) != nil || j.doc.Text == nil || malformed != nil {
				j.Out.Null()
				return
			}
			text, err := j.textOfMatches()
			j.Out.bulkOrNull(text, err == nil)
		})
		j.dropBuffers()
		j.Tx.ReleaseWorking(j.Tx.WorkingBytes() - needed - j.EndDocument())
	}
	return nil
}
