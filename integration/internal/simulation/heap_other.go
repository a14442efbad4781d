//go:build !linux

package simulation

func useHugePages() {}
