//go:build !purego

package kernel

import (
	"testing"

	"golang.org/x/sys/cpu"
)

func TestKernelsWithoutAVX512(t *testing.T) {
	features := cpu.X86
	defer func() { cpu.X86 = features }()
	cpu.X86.HasAVX512VL = false
	TestKernelsAsPortable(t)
}
