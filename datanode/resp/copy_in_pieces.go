package resp

// pieceMax is the number of bytes that one call of copy may move. A goroutine can't be preempted inside copy, so a long
// copy would stall every goroutine during a GC pause. The limit is small because each page may also fault.
const pieceMax = 128 << 10

// copyPieces is like copy, but works in pieces of pieceMax bytes and calls between after each piece except the last.
func copyPieces(dst, src []byte, between func()) (n int) {
	for len(src)-n > pieceMax {
		n += copy(dst[n:], src[n:n+pieceMax])
		between()
	}
	return n + copy(dst[n:], src[n:])
}
