// Package limit groups the bounds on what requests and jobs may use on a data node: memory, work on an event loop, repeated
// attempts, and the number that run at once.
package limit
