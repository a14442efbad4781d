// Package search has what the packages of Atoll's search indexes share: their errors, a reader of command arguments, and the
// meter that limits a query's time and memory. DESIGN.md explains how the packages below this one fit together.
package search

import "fmt"

// Error is a mistake in a request, or a limit that it has reached. Its text is the whole error reply. As in Redis, most texts have
// no ERR prefix, and client libraries match some of them literally.
type Error string

func (e Error) Error() string { return string(e) }

// Errorf formats an Error.
func Errorf(format string, args ...any) error { return Error(fmt.Sprintf(format, args...)) }

// NeedsUpgrade returns the error for a feature that the cluster's format version doesn't allow yet.
func NeedsUpgrade(feature string) error {
	return Errorf("%s can't be used until every node of the cluster runs this version of Atoll, and the upgrade is not held: "+
		"atoll status lists the nodes to upgrade, and atoll upgrade finish ends a hold", feature)
}

type abort struct{ err error }

// Abort ends the function that Catch has called, with err as its result. Like a store.Refusal, it spares the innermost loops a
// check after every call.
func Abort(err error) { panic(abort{err}) }

// Catch calls f, and returns its error or that of an Abort.
func Catch(f func() error) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case abort:
			err = r.err
		default:
			panic(r)
		}
	}()
	return f()
}
