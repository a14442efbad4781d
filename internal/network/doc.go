// Package network groups the handling of sockets that both planes share: streams without HTTP/2, writes that don't block,
// and the limit on open connections.
package network
