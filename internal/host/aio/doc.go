// Package aio wraps the system calls of Linux' native asynchronous I/O. Atoll uses it instead of io_uring, which the
// default seccomp profile of containers forbids. The package is empty on other systems.
package aio
