// Package base groups the small building blocks that know nothing of Atoll: backoff, wake-up signals, fair pools, histograms
// and units.
package base
