//go:build !purego

package kernel

import "golang.org/x/sys/cpu"

func hasAVX2() bool { return cpu.X86.HasAVX2 && cpu.X86.HasFMA }

//go:noescape
func dotAVX2(a, b []float32) float32

func dot(a, b []float32) float32 {
	if hasAVX2() {
		return dotAVX2(a, b)
	}
	return dotPortable(a, b)
}

//go:noescape
func addScaledAVX2(a, b []float32, scale float32)

func addScaled(a, b []float32, scale float32) {
	if hasAVX2() {
		addScaledAVX2(a, b, scale)
	} else {
		addScaledPortable(a, b, scale)
	}
}

//go:noescape
func dotInt8AVX2(a []int16, b []byte) int32

func dotInt8(a []int16, b []byte) int32 {
	if hasAVX2() {
		return dotInt8AVX2(a, b)
	}
	return dotInt8Portable(a, b)
}

//go:noescape
func addScaledInt8AVX2(a []float32, b []byte, scale float32)

func addScaledInt8(a []float32, b []byte, scale float32) {
	if hasAVX2() {
		addScaledInt8AVX2(a, b, scale)
	} else {
		addScaledInt8Portable(a, b, scale)
	}
}

//go:noescape
func hadamardAVX2(v, factors []float32)

func hadamard(v, factors []float32) {
	if hasAVX2() {
		hadamardAVX2(v, factors)
	} else {
		hadamardPortable(v, factors)
	}
}

//go:noescape
func quantizeAVX2(v []float32, planes []Planes, scale float32)

func quantize(v []float32, planes []Planes, scale float32) {
	if hasAVX2() {
		quantizeAVX2(v, planes, scale)
	} else {
		quantizePortable(v, planes, scale)
	}
}

//go:noescape
func maskedSumAVX2(planes []Planes, mask []byte) int

//go:noescape
func maskedSumAVX512(planes []Planes, mask []byte) int

func maskedSum(planes []Planes, mask []byte) int {
	if cpu.X86.HasAVX512VPOPCNTDQ && cpu.X86.HasAVX512VL {
		return maskedSumAVX512(planes, mask)
	}
	if hasAVX2() {
		return maskedSumAVX2(planes, mask)
	}
	return maskedSumPortable(planes, mask)
}
