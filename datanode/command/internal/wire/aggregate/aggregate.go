// Package aggregate writes the elements of RESP arrays, sets and maps.
package aggregate

import (
	"github.com/atolldb/atoll/datanode/command/family"
)

// Strings writes words as an array of bulk strings.
func Strings(out *family.Reply, words []string) {
	out.Array(len(words))
	Elements(out, words)
}

// Elements writes words as bulk strings, after the caller has written the header of an aggregate.
func Elements(out *family.Reply, words []string) {
	for _, w := range words {
		out.BulkString(w)
	}
}

// TextField writes an entry of a map whose value is a bulk string.
func TextField(out *family.Reply, name, value string) {
	out.BulkString(name)
	out.BulkString(value)
}

// IntField writes an entry of a map whose value is an integer.
func IntField(out *family.Reply, name string, value int64) {
	out.BulkString(name)
	out.Int(value)
}
