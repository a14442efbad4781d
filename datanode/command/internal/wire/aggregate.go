package wire

import (
	"github.com/atolldb/atoll/datanode/command/family"
)

// WriteStrings writes words as an array of bulk strings.
func WriteStrings(out *family.Reply, words []string) {
	out.Array(len(words))
	WriteElements(out, words)
}

// WriteElements writes words as bulk strings, after the caller has written the header of an aggregate.
func WriteElements(out *family.Reply, words []string) {
	for _, w := range words {
		out.BulkString(w)
	}
}

// WriteTextField writes an entry of a map whose value is a bulk string.
func WriteTextField(out *family.Reply, name, value string) {
	out.BulkString(name)
	out.BulkString(value)
}

// WriteIntField writes an entry of a map whose value is an integer.
func WriteIntField(out *family.Reply, name string, value int64) {
	out.BulkString(name)
	out.Int(value)
}
