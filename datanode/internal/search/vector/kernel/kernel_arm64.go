//go:build !purego

package kernel

//go:noescape
func dot(a, b []float32) float32

//go:noescape
func addScaled(a, b []float32, scale float32)

//go:noescape
func dotInt8(a []int16, b []byte) int32

func addScaledInt8(a []float32, b []byte, scale float32) { addScaledInt8Portable(a, b, scale) }

func hadamard(v, factors []float32) { hadamardPortable(v, factors) }

func quantize(v []float32, planes []Planes, scale float32) { quantizePortable(v, planes, scale) }

//go:noescape
func maskedSum(planes []Planes, mask []byte) int
