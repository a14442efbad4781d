// Package outage tests guarantees P5, P13 and P14 with real processes and the default timeouts. Its faults are real too: older copies of
// directories, frozen file systems, rate limits and firewall rules. Unlike other tests, these assert real times, so they run only on
// request. README.md has the method and the figures.
package outage
