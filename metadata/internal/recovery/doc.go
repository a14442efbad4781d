// Package recovery groups the detection of metadata that the service has lost with an older disk, and its recovery from the
// nodes that still have it.
package recovery
