// Package observe groups what a node measures and reports about its commands: counters, execution time, INFO, Prometheus
// metrics, the slow log, MONITOR, hot keys, and the reports to the metadata leader.
package observe
