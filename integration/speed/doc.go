// Package speed measures throughput, latency and memory of the real program. Most of its tests need an idle machine, and run only with a
// flag. README.md says how to run them, and what they have shown.
package speed
