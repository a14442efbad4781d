//go:build purego || !(amd64 || arm64)

package kernel

func dot(a, b []float32) float32 { return dotPortable(a, b) }

func addScaled(a, b []float32, scale float32) { addScaledPortable(a, b, scale) }

func dotInt8(a []int16, b []byte) int32 { return dotInt8Portable(a, b) }

func addScaledInt8(a []float32, b []byte, scale float32) { addScaledInt8Portable(a, b, scale) }

func hadamard(v, factors []float32) { hadamardPortable(v, factors) }

func quantize(v []float32, planes []Planes, scale float32) { quantizePortable(v, planes, scale) }

func maskedSum(planes []Planes, mask []byte) int { return maskedSumPortable(planes, mask) }
