//go:build !purego

#include "textflag.h"

// SPLAT fills the register y, whose lower half is x, with a 32-bit constant.
#define SPLAT(value, x, y) \
	MOVL         value, AX; \
	VMOVD        AX, x;     \
	VPBROADCASTD x, y

// func dotAVX2(a, b []float32) float32
TEXT ·dotAVX2(SB), NOSPLIT, $0-52
	MOVQ   a_base+0(FP), SI
	MOVQ   a_len+8(FP), CX
	MOVQ   b_base+24(FP), DI
	VXORPS Y0, Y0, Y0
	VXORPS Y1, Y1, Y1
	VXORPS Y2, Y2, Y2
	VXORPS Y3, Y3, Y3

loop:
	VMOVUPS      (SI), Y4
	VMOVUPS      32(SI), Y5
	VMOVUPS      64(SI), Y6
	VMOVUPS      96(SI), Y7
	VFMADD231PS  (DI), Y4, Y0
	VFMADD231PS  32(DI), Y5, Y1
	VFMADD231PS  64(DI), Y6, Y2
	VFMADD231PS  96(DI), Y7, Y3
	ADDQ         $128, SI
	ADDQ         $128, DI
	SUBQ         $32, CX
	JNZ          loop
	VADDPS       Y1, Y0, Y0
	VADDPS       Y3, Y2, Y2
	VADDPS       Y2, Y0, Y0
	VEXTRACTF128 $1, Y0, X1
	VADDPS       X1, X0, X0
	VHADDPS      X0, X0, X0
	VHADDPS      X0, X0, X0
	VZEROUPPER
	MOVSS        X0, ret+48(FP)
	RET

// func addScaledAVX2(a, b []float32, scale float32)
TEXT ·addScaledAVX2(SB), NOSPLIT, $0-52
	MOVQ         a_base+0(FP), SI
	MOVQ         a_len+8(FP), CX
	MOVQ         b_base+24(FP), DI
	VBROADCASTSS scale+48(FP), Y0

loop:
	VMOVUPS     (DI), Y1
	VFMADD213PS (SI), Y0, Y1
	VMOVUPS     Y1, (SI)
	ADDQ        $32, SI
	ADDQ        $32, DI
	SUBQ        $8, CX
	JNZ         loop
	VZEROUPPER
	RET

// func dotInt8AVX2(a []int16, b []byte) int32
TEXT ·dotInt8AVX2(SB), NOSPLIT, $0-52
	MOVQ  a_base+0(FP), SI
	MOVQ  a_len+8(FP), CX
	MOVQ  b_base+24(FP), DI
	VPXOR Y0, Y0, Y0

loop:
	VPMOVSXBW    (DI), Y1
	VPMOVSXBW    16(DI), Y2
	VPMOVSXBW    32(DI), Y3
	VPMOVSXBW    48(DI), Y4
	VPMADDWD     (SI), Y1, Y1
	VPMADDWD     32(SI), Y2, Y2
	VPMADDWD     64(SI), Y3, Y3
	VPMADDWD     96(SI), Y4, Y4
	VPADDD       Y2, Y1, Y1
	VPADDD       Y4, Y3, Y3
	VPADDD       Y3, Y1, Y1
	VPADDD       Y1, Y0, Y0
	ADDQ         $128, SI
	ADDQ         $64, DI
	SUBQ         $64, CX
	JNZ          loop
	VEXTRACTI128 $1, Y0, X1
	VPADDD       X1, X0, X0
	VPHADDD      X0, X0, X0
	VPHADDD      X0, X0, X0
	VMOVD        X0, AX
	VZEROUPPER
	MOVL         AX, ret+48(FP)
	RET

// func addScaledInt8AVX2(a []float32, b []byte, scale float32)
TEXT ·addScaledInt8AVX2(SB), NOSPLIT, $0-52
	MOVQ         a_base+0(FP), SI
	MOVQ         a_len+8(FP), CX
	MOVQ         b_base+24(FP), DI
	VBROADCASTSS scale+48(FP), Y0

loop:
	VPMOVSXBD   (DI), Y1
	VCVTDQ2PS   Y1, Y1
	VFMADD213PS (SI), Y0, Y1
	VMOVUPS     Y1, (SI)
	ADDQ        $32, SI
	ADDQ        $8, DI
	SUBQ        $8, CX
	JNZ         loop
	VZEROUPPER
	RET

// BUTTERFLY replaces pairs of elements in Y0 by their sum and difference. Y1 has each element's partner, and the mask marks the
// second element of each pair.
#define BUTTERFLY(mask) \
	VADDPS   Y0, Y1, Y2; \
	VSUBPS   Y0, Y1, Y3; \
	VBLENDPS mask, Y3, Y2, Y0

// func hadamardAVX2(v, factors []float32)
TEXT ·hadamardAVX2(SB), NOSPLIT, $0-48
	MOVQ v_base+0(FP), SI
	MOVQ v_len+8(FP), CX
	MOVQ factors_base+24(FP), DI
	XORQ AX, AX

within:
	// The first three stages stay within one register.
	VMOVUPS    (SI)(AX*4), Y0
	VMULPS     (DI)(AX*4), Y0, Y0
	VPERMILPS  $0xb1, Y0, Y1
	BUTTERFLY($0xaa)
	VPERMILPS  $0x4e, Y0, Y1
	BUTTERFLY($0xcc)
	VPERM2F128 $1, Y0, Y0, Y1
	BUTTERFLY($0xf0)
	VMOVUPS    Y0, (SI)(AX*4)
	ADDQ       $8, AX
	CMPQ       AX, CX
	JB         within
	MOVQ       $8, BX // The distance between partners.

stage:
	LEAQ (SI)(BX*4), DI
	XORQ AX, AX

pair:
	VMOVUPS (SI)(AX*4), Y0
	VMOVUPS (DI)(AX*4), Y1
	VADDPS  Y1, Y0, Y2
	VSUBPS  Y1, Y0, Y3
	VMOVUPS Y2, (SI)(AX*4)
	VMOVUPS Y3, (DI)(AX*4)
	ADDQ    $8, AX
	MOVQ    AX, DX // An index with the bit BX is a second element, so it is skipped.
	ANDQ    BX, DX
	ADDQ    DX, AX
	CMPQ    AX, CX
	JB      pair
	ADDQ    BX, BX
	CMPQ    BX, CX
	JB      stage
	VZEROUPPER
	RET

// PLANE stores one bit of each of the eight integers in Y0.
#define PLANE(shift, offset) \
	VPSLLD    shift, Y0, Y1; \
	VMOVMSKPS Y1, AX;        \
	MOVB      AX, offset(DI)

// func quantizeAVX2(v []float32, planes []Planes, scale float32)
TEXT ·quantizeAVX2(SB), NOSPLIT, $0-52
	MOVQ         v_base+0(FP), SI
	MOVQ         v_len+8(FP), CX
	MOVQ         planes_base+24(FP), DI
	VBROADCASTSS scale+48(FP), Y4
	SPLAT($0x41000000, X5, Y5) // 8.0
	SPLAT($0x41700000, X6, Y6) // 15.0
	VXORPS       Y7, Y7, Y7

loop:
	VMULPS     (SI), Y4, Y0
	VROUNDPS   $1, Y0, Y0
	VADDPS     Y5, Y0, Y0
	VMAXPS     Y7, Y0, Y0
	VMINPS     Y6, Y0, Y0
	VCVTTPS2DQ Y0, Y0
	PLANE($31, 0)
	PLANE($30, 8)
	PLANE($29, 16)
	PLANE($28, 24)
	ADDQ       $32, SI
	INCQ       DI
	SUBQ       $8, CX
	TESTQ      $63, CX
	JNZ        loop
	ADDQ       $24, DI
	TESTQ      CX, CX
	JNZ        loop
	VZEROUPPER
	RET

// Codes are read one after another, and are rarely in the processor's caches.
#define PREFETCH_CODES \
	PREFETCHT0 2048(DI); \
	PREFETCHT0 2112(DI)

#define COUNT(offset, sum) \
	MOVQ    offset(SI), DX; \
	ANDQ    AX, DX;         \
	POPCNTQ DX, DX;         \
	ADDQ    DX, sum

// AVX2 has no instruction that counts bits, but every processor with AVX2 has POPCNT.
//
// func maskedSumAVX2(planes []Planes, mask []byte) int
TEXT ·maskedSumAVX2(SB), NOSPLIT, $0-56
	MOVQ planes_base+0(FP), SI
	MOVQ planes_len+8(FP), CX
	MOVQ mask_base+24(FP), DI
	XORQ R8, R8
	XORQ R9, R9
	XORQ R10, R10
	XORQ R11, R11

	PREFETCH_CODES

loop:
	MOVQ (DI), AX
	COUNT(0, R8)
	COUNT(8, R9)
	COUNT(16, R10)
	COUNT(24, R11)
	ADDQ $32, SI
	ADDQ $8, DI
	DECQ CX
	JNZ  loop
	LEAQ (R8)(R9*2), R8
	LEAQ (R10)(R11*2), R10
	LEAQ (R8)(R10*4), R8
	MOVQ R8, ret+48(FP)
	RET

// func maskedSumAVX512(planes []Planes, mask []byte) int
TEXT ·maskedSumAVX512(SB), NOSPLIT, $0-56
	MOVQ  planes_base+0(FP), SI
	MOVQ  planes_len+8(FP), CX
	MOVQ  mask_base+24(FP), DI
	VPXOR Y0, Y0, Y0
	PREFETCH_CODES

loop:
	VPBROADCASTQ (DI), Y1
	VPAND        (SI), Y1, Y1
	VPOPCNTQ     Y1, Y1
	VPADDQ       Y1, Y0, Y0
	ADDQ         $32, SI
	ADDQ         $8, DI
	DECQ         CX
	JNZ          loop
	VEXTRACTI128 $1, Y0, X1
	VPSLLQ       $2, X1, X1
	VPADDQ       X1, X0, X0
	VMOVQ        X0, AX
	VPEXTRQ      $1, X0, BX
	VZEROUPPER
	LEAQ         (AX)(BX*2), AX
	MOVQ         AX, ret+48(FP)
	RET
