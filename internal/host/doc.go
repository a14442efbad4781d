// Package host groups a process's access to the computer that it runs on: files, sockets and signals, which tests can
// simulate, asynchronous disk I/O, and the detection of a stalled disk.
package host
