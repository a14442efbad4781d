package lua

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// jsonToken is a kind of token.
type jsonToken uint8

const (
	jsonError jsonToken = iota
	jsonObject
	jsonObjectEnd
	jsonArray
	jsonArrayEnd
	jsonString
	jsonNumber
	jsonTrue
	jsonFalse
	jsonNothing
	jsonColon
	jsonComma
	jsonEnd
)

// jsonTokenNames are the token names in lua-cjson's error messages.
var jsonTokenNames = [...]string{
	"T_ERROR", "T_OBJ_BEGIN", "T_OBJ_END", "T_ARR_BEGIN", "T_ARR_END", "T_STRING", "T_NUMBER", "T_BOOLEAN", "T_BOOLEAN", "T_NULL",
	"T_COLON", "T_COMMA", "T_END",
}

// jsonDecoder reads a text token by token.
type jsonDecoder struct {
	call   *Call
	config *jsonConfig
	text   string // the input, truncated at its first zero byte
	at     int

	token  jsonToken
	start  int     // of the token
	piece  string  // the value of a string token, or the message of an error token
	number float64 // the value of a number
	out    Buffer  // for strings with escapes
}

func jsonDecode(c *Call, config *jsonConfig) error {
	if c.count != 1 {
		return c.ArgError(1, "expected 1 argument")
	}
	text := c.StringArg(1)
	if c.err != nil {
		return c.err
	}
	if len(text) >= 2 && (text[0] == 0 || text[1] == 0) {
		return c.Errorf("JSON parser does not support UTF-16 or UTF-32")
	}
	d := jsonDecoder{call: c, config: config, text: beforeZero(text), out: c.NewBuffer()}
	defer d.out.Free()
	d.next()
	v, err := d.decodeValue(1, 1)
	if err != nil {
		return err
	}
	c.thread.stack[c.base-1] = v // This makes the value reachable for heap walks.
	if v.bits == tagTable {
		if err := d.decodeTableContents(v.table(), 1, 1); err != nil {
			return err
		}
	}
	if d.next(); d.token != jsonEnd {
		return d.unexpectedTokenError("the end")
	}
	return c.Return(v)
}

func (d *jsonDecoder) unexpectedTokenError(what string) error {
	found := jsonTokenNames[d.token]
	if d.token == jsonError {
		found = d.piece
	}
	return d.call.Errorf("Expected %s but found %s at character %d", what, found, d.start+1)
}

// decodeValue returns the value that begins with the current token. A table is returned empty. The caller first makes it
// reachable, so that its memory is counted, and then calls fill.
func (d *jsonDecoder) decodeValue(depth, slots int) (Value, error) {
	if err := d.call.ChargeSteps(1); err != nil {
		return Nil, err
	}
	switch d.token {
	case jsonString:
		return d.call.newString(d.piece)
	case jsonNumber:
		return Number(d.number), nil
	case jsonTrue:
		return True, nil
	case jsonFalse:
		return False, nil
	case jsonNothing:
		return jsonNull.Value(), nil
	case jsonObject:
		slots++
		fallthrough
	case jsonArray:
		if depth > int(d.config.decodeDepth) || slots+2 > stackSlots {
			return Nil, d.call.Errorf("Found too many nested data structures (%d) at character %d", depth, d.at)
		}
		if err := d.call.EnterRecursion(depth); err != nil {
			return Nil, err
		}
		t := d.call.NewTable(0, 0)
		return t.Value(), d.call.ChargeSteps(4)
	}
	return Nil, d.unexpectedTokenError("value")
}

// decodeTableContents reads the rest of an object or array into t. slots is the number of stack slots that C Lua would be using before
// this table, which is tracked to reproduce its nesting limit.
func (d *jsonDecoder) decodeTableContents(t *Table, depth, slots int) error {
	if d.token == jsonArray {
		return d.decodeArray(t, depth, slots)
	}
	return d.decodeObject(t, depth, slots)
}

func (d *jsonDecoder) decodeArray(t *Table, depth, slots int) error {
	if d.next(); d.token == jsonArrayEnd {
		return nil
	}
	for i := 1; ; i++ {
		v, err := d.decodeValue(depth+1, slots+1)
		if err == nil {
			err = t.SetInt(i, v)
		}
		if err == nil && v.bits == tagTable {
			err = d.decodeTableContents(v.table(), depth+1, slots+1)
		}
		if err != nil {
			return err
		}
		switch d.next(); d.token {
		case jsonArrayEnd:
			return d.call.ChargeSteps(1)
		case jsonComma:
			d.next()
		default:
			return d.unexpectedTokenError("comma or array end")
		}
	}
}

func (d *jsonDecoder) decodeObject(t *Table, depth, slots int) error {
	if d.next(); d.token == jsonObjectEnd {
		return nil
	}
	for {
		if d.token != jsonString {
			return d.unexpectedTokenError("object key string")
		}
		key, err := d.call.newString(d.piece)
		if err != nil {
			return err
		}
		if d.next(); d.token != jsonColon {
			return d.unexpectedTokenError("colon")
		}
		d.next()
		v, err := d.decodeValue(depth+1, slots+2)
		if err == nil {
			err = t.Set(key, v)
		}
		if err == nil && v.bits == tagTable {
			err = d.decodeTableContents(v.table(), depth+1, slots+2)
		}
		if err != nil {
			return err
		}
		switch d.next(); d.token {
		case jsonObjectEnd:
			return d.call.ChargeSteps(1)
		case jsonComma:
			d.next()
		default:
			return d.unexpectedTokenError("comma or object end")
		}
	}
}

// next reads the next token.
func (d *jsonDecoder) next() {
	i := d.at
	for i < len(d.text) && (d.text[i] == ' ' || d.text[i]-'\t' < 2 || d.text[i] == '\r') {
		i++
	}
	d.call.steps -= 1 + (i-d.at)>>3
	d.at, d.start = i, i
	if i == len(d.text) {
		d.token = jsonEnd
		return
	}
	switch c := d.text[i]; c {
	case '{':
		d.readSingleCharToken(jsonObject)
	case '}':
		d.readSingleCharToken(jsonObjectEnd)
	case '[':
		d.readSingleCharToken(jsonArray)
	case ']':
		d.readSingleCharToken(jsonArrayEnd)
	case ':':
		d.readSingleCharToken(jsonColon)
	case ',':
		d.readSingleCharToken(jsonComma)
	case '"':
		d.readString()
	case '-', '0', '1', '2', '3', '4', '5', '6', '7', '8', '9':
		if d.config.decodeInvalid == 0 && d.hasNonJSONNumber() {
			d.fail("invalid number")
			return
		}
		d.readNumber()
	default:
		d.readWord()
	}
}

func (d *jsonDecoder) readSingleCharToken(token jsonToken) {
	d.token = token
	d.at++
}

// fail turns the token into an error at the decoder's current position.
func (d *jsonDecoder) fail(why string) { d.token, d.piece, d.start = jsonError, why, d.at }

func (d *jsonDecoder) readWord() {
	rest := d.text[d.at:]
	for _, word := range [...]struct {
		text  string
		token jsonToken
	}{{"true", jsonTrue}, {"false", jsonFalse}, {"null", jsonNothing}} {
		if strings.HasPrefix(rest, word.text) {
			d.token = word.token
			d.at += len(word.text)
			return
		}
	}
	if strings.IndexByte("+iInN", rest[0]) >= 0 && d.config.decodeInvalid != 0 && d.hasNonJSONNumber() {
		d.readNumber()
		return
	}
	d.fail("invalid token")
}

// hasNonJSONNumber reports whether the input continues with a number that strtod accepts but JSON doesn't.
func (d *jsonDecoder) hasNonJSONNumber() bool {
	rest := strings.TrimPrefix(d.text[d.at:], "-")
	switch {
	case d.text[d.at] == '+':
		return true
	case len(rest) > 1 && rest[0] == '0':
		return rest[1]|0x20 == 'x' || isDigit(rest[1])
	}
	return hasWord(rest, "inf") || hasWord(rest, "nan")
}

// hasWord reports whether a text begins with a word in lower or upper case.
func hasWord(text, word string) bool {
	return len(text) >= len(word) && strings.EqualFold(text[:len(word)], word)
}

func (d *jsonDecoder) readNumber() {
	size := numberSize(d.text[d.at:])
	text := d.text[d.at : d.at+size]
	if size < 16 && isDigits(text) {
		n := 0
		for _, c := range []byte(text) {
			n = n*10 + int(c-'0')
		}
		d.number = float64(n)
	} else {
		d.call.steps -= size >> 3
		end := size
		if i := strings.IndexByte(text, '('); i >= 0 {
			end = i // "nan(...)"
		}
		d.number, _ = d.call.parseNumber(text[:end])
	}
	if size == 0 {
		d.fail("invalid number")
		return
	}
	d.token = jsonNumber
	d.at += size
}

func isDigits(text string) bool {
	for i := range len(text) {
		if !isDigit(text[i]) {
			return false
		}
	}
	return true
}

// numberSize returns how many bytes C's strtod reads.
func numberSize(text string) int {
	i := 0
	if i < len(text) && (text[i] == '-' || text[i] == '+') {
		i++
	}
	rest := text[i:]
	switch {
	case hasWord(rest, "infinity"):
		return i + 8
	case hasWord(rest, "inf"):
		return i + 3
	case hasWord(rest, "nan"):
		return i + 3 + nanSize(rest[3:])
	case len(rest) > 2 && rest[0] == '0' && rest[1]|0x20 == 'x':
		if n := digitsSize(rest[2:], kindHex, 'p'); n > 0 {
			return i + 2 + n
		}
	}
	if n := digitsSize(rest, kindDigit, 'e'); n > 0 {
		return i + n
	}
	return 0
}

// nanSize is the size of what may follow "nan": letters and digits in parentheses.
func nanSize(text string) int {
	if text == "" || text[0] != '(' {
		return 0
	}
	i := 1
	for i < len(text) && (isLetter(text[i]) || isDigit(text[i])) {
		i++
	}
	if i < len(text) && text[i] == ')' {
		return i + 1
	}
	return 0
}

// digitsSize is the size of digits with a point and an exponent, or 0 where there is no digit.
func digitsSize(text string, digit characterKind, exponent byte) int {
	i, digits := 0, 0
	for ; i < len(text) && characters[text[i]]&digit != 0; i++ {
		digits++
	}
	if i < len(text) && text[i] == '.' {
		for i++; i < len(text) && characters[text[i]]&digit != 0; i++ {
			digits++
		}
	}
	if digits == 0 {
		return 0
	}
	if i < len(text) && text[i]|0x20 == exponent {
		end := i + 1
		if end < len(text) && (text[end] == '-' || text[end] == '+') {
			end++
		}
		for ; end < len(text) && isDigit(text[end]); end++ {
			i = end + 1
		}
	}
	return i
}

func (d *jsonDecoder) readString() {
	d.at++
	i := d.at
	for i < len(d.text) && d.text[i] != '"' && d.text[i] != '\\' {
		i++
	}
	d.call.steps -= (i - d.at) >> 4
	if i < len(d.text) && d.text[i] == '"' {
		d.token, d.piece = jsonString, d.text[d.at:i]
		d.at = i + 1
		return
	}
	d.readEscapedString(i)
}

// readEscapedString reads a string with escapes, of which the first is at i.
func (d *jsonDecoder) readEscapedString(i int) {
	d.out.Reset()
	for {
		d.out.AppendString(d.text[d.at:i])
		d.at = i
		if i == len(d.text) {
			d.fail("unexpected end of string")
			return
		}
		if d.text[i] == '"' {
			d.token, d.piece = jsonString, viewBytes(d.out.bytes)
			d.at++
			return
		}
		if !d.readEscape() {
			return
		}
		for i = d.at; i < len(d.text) && d.text[i] != '"' && d.text[i] != '\\'; i++ {
		}
		d.call.steps -= 1 + (i-d.at)>>4
	}
}

func (d *jsonDecoder) readEscape() bool {
	var letter byte
	if d.at+1 < len(d.text) {
		letter = d.text[d.at+1]
	}
	const letters, means = `"\/btnfr`, "\"\\/\b\t\n\f\r"
	if letter == 'u' {
		r, size := d.parseUnicodeEscape()
		if size == 0 {
			d.fail("invalid unicode escape code")
			return false
		}
		d.out.Grow(utf8.UTFMax)
		d.out.bytes = utf8.AppendRune(d.out.bytes, r)
		d.at += size
		return true
	}
	i := strings.IndexByte(letters, letter)
	if i < 0 {
		d.fail("invalid escape code")
		return false
	}
	d.out.AppendByte(means[i])
	d.at += 2
	return true
}

// parseUnicodeEscape reads "\uXXXX", or two of them that are one character. The size is 0 for anything else.
func (d *jsonDecoder) parseUnicodeEscape() (r rune, size int) {
	r, ok := hexRune(d.text[d.at:])
	if !ok {
		return 0, 0
	}
	if r&0xf800 != 0xd800 {
		return r, 6
	}
	low, ok := hexRune(d.text[d.at+6:])
	if !ok || r&0x400 != 0 || low&0xfc00 != 0xdc00 {
		return 0, 0
	}
	return (r&0x3ff<<10 | low&0x3ff) + 0x10000, 12
}

func hexRune(text string) (rune, bool) {
	if len(text) < 6 || text[0] != '\\' || text[1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(text[2:6], 16, 16)
	return rune(n), err == nil
}
