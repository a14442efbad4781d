//go:build !purego

#include "textflag.h"

// Go's assembler lacks these instructions. The arguments are numbers of vector registers, with the destination last.
#define FADDP_4S(m, n, d) WORD $(0x6e20d400 | m<<16 | n<<5 | d)
#define SXTL_8H(n, d) WORD $(0x0f08a400 | n<<5 | d)
#define SXTL2_8H(n, d) WORD $(0x4f08a400 | n<<5 | d)
#define SMLAL_4S(m, n, d) WORD $(0x0e608000 | m<<16 | n<<5 | d)
#define SMLAL2_4S(m, n, d) WORD $(0x4e608000 | m<<16 | n<<5 | d)
#define UADDLP_8H(n, d) WORD $(0x6e202800 | n<<5 | d)
#define UADALP_4S(n, d) WORD $(0x6e606800 | n<<5 | d)

#define CLEAR_SUMS \
	VMOVI $0, V0.B16; \
	VMOVI $0, V1.B16; \
	VMOVI $0, V2.B16; \
	VMOVI $0, V3.B16

// func dot(a, b []float32) float32
TEXT ·dot(SB), NOSPLIT, $0-52
	MOVD a_base+0(FP), R0
	MOVD a_len+8(FP), R2
	MOVD b_base+24(FP), R1
	CLEAR_SUMS

loop:
	VLD1.P 64(R0), [V4.S4, V5.S4, V6.S4, V7.S4]
	VLD1.P 64(R1), [V8.S4, V9.S4, V10.S4, V11.S4]
	VFMLA  V4.S4, V8.S4, V0.S4
	VFMLA  V5.S4, V9.S4, V1.S4
	VFMLA  V6.S4, V10.S4, V2.S4
	VFMLA  V7.S4, V11.S4, V3.S4
	SUBS   $16, R2
	BNE    loop
	FADDP_4S(1, 0, 0)
	FADDP_4S(3, 2, 2)
	FADDP_4S(2, 0, 0)
	FADDP_4S(0, 0, 0)
	FADDP_4S(0, 0, 0)
	FMOVS  F0, ret+48(FP)
	RET

// func addScaled(a, b []float32, scale float32)
TEXT ·addScaled(SB), NOSPLIT, $0-52
	MOVD  a_base+0(FP), R0
	MOVD  a_len+8(FP), R2
	MOVD  b_base+24(FP), R1
	MOVWU scale+48(FP), R3
	VDUP  R3, V4.S4

loop:
	VLD1   (R0), [V0.S4, V1.S4]
	VLD1.P 32(R1), [V2.S4, V3.S4]
	VFMLA  V4.S4, V2.S4, V0.S4
	VFMLA  V4.S4, V3.S4, V1.S4
	VST1.P [V0.S4, V1.S4], 32(R0)
	SUBS   $8, R2
	BNE    loop
	RET

// func dotInt8(a []int16, b []byte) int32
TEXT ·dotInt8(SB), NOSPLIT, $0-52
	MOVD a_base+0(FP), R0
	MOVD a_len+8(FP), R2
	MOVD b_base+24(FP), R1
	CLEAR_SUMS

loop:
	VLD1.P 32(R0), [V4.H8, V5.H8]
	VLD1.P 16(R1), [V8.B16]
	SXTL_8H(8, 6)
	SXTL2_8H(8, 7)
	SMLAL_4S(4, 6, 0)
	SMLAL2_4S(4, 6, 1)
	SMLAL_4S(5, 7, 2)
	SMLAL2_4S(5, 7, 3)
	SUBS   $16, R2
	BNE    loop
	VADD   V1.S4, V0.S4, V0.S4
	VADD   V3.S4, V2.S4, V2.S4
	VADD   V2.S4, V0.S4, V0.S4
	VADDV  V0.S4, V0
	VMOV   V0.S[0], R0
	MOVW   R0, ret+48(FP)
	RET

// The lower half of V0 sums planes 0 and 2. The upper half sums planes 1 and 3, and is doubled at the end.
//
// func maskedSum(planes []Planes, mask []byte) int
TEXT ·maskedSum(SB), NOSPLIT, $0-56
	MOVD  planes_base+0(FP), R0
	MOVD  planes_len+8(FP), R2
	MOVD  mask_base+24(FP), R1
	VMOVI $0, V0.B16

loop:
	VLD1.P  32(R0), [V1.B16, V2.B16]
	VLD1R.P 8(R1), [V3.D2]
	VAND    V3.B16, V1.B16, V1.B16
	VAND    V3.B16, V2.B16, V2.B16
	VCNT    V1.B16, V1.B16
	VCNT    V2.B16, V2.B16
	VSHL    $2, V2.B16, V2.B16
	VADD    V2.B16, V1.B16, V1.B16
	UADDLP_8H(1, 1)
	UADALP_4S(1, 0)
	SUBS    $1, R2
	BNE     loop
	VADDP   V0.S4, V0.S4, V0.S4
	VMOV    V0.S[0], R0
	VMOV    V0.S[1], R1
	ADD     R1<<1, R0
	MOVD    R0, ret+48(FP)
	RET
