package command

// writeStrings writes words as an array of bulk strings.
func writeStrings(out *Reply, words []string) {
	out.Array(len(words))
	writeElements(out, words)
}

// writeElements writes words as bulk strings, after the caller has written the header of an aggregate.
func writeElements(out *Reply, words []string) {
	for _, w := range words {
		out.BulkString(w)
	}
}

// textField writes an entry of a map whose value is a bulk string.
func textField(out *Reply, name, value string) {
	out.BulkString(name)
	out.BulkString(value)
}

// intField writes an entry of a map whose value is an integer.
func intField(out *Reply, name string, value int64) {
	out.BulkString(name)
	out.Int(value)
}
