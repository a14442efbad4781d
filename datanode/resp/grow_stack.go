package resp

import "runtime"

// commandStackBytes is about the stack that a simple command needs.
const commandStackBytes = 4 << 10

// growStack makes the runtime enlarge a new goroutine's stack while it has only a few frames. It would otherwise do so twice in the
// middle of the first commands, and adjusting those frames takes a tenth of a short-lived connection's processor time. Later
// calls only clear the frame. It isn't called before the first read, so that a silent connection keeps a small stack.
//
//go:noinline
func growStack() {
	var frame [commandStackBytes]byte
	runtime.KeepAlive(&frame)
}
