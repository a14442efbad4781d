// Package base groups the small building blocks that import nothing else of Atoll: backoff, wake-up signals, fair pools,
// histograms, units, and the wording of gRPC's errors.
package base
