// Package faults runs whole simulated clusters under generated faults, and checks safety, progress and the honesty of `atoll status`
// in every run. README.md describes the method and its limits.
//
// Start reading at cells_test.go, which has the tables that faults are made of. schedule_test.go combines faults at random,
// episode_test.go plays them, and known_test.go lists the checks that Atoll fails today.
package faults
