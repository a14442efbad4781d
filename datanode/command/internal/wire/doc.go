// Package wire has the helpers with which commands compare and quote their arguments, show them to other clients, and write the
// elements of replies.
package wire
