package connlimit

import (
	"math"
	"testing"
)

func TestSharesLeaveRoomForTheLog(t *testing.T) {
	for _, files := range []int{256, 1024, 4096, 9216, 20000, 36864, 65536, 524288, 1 << 20, math.MaxInt32} {
		b := divide(files)
		left := files - b.Clients - b.Tables - b.HTTP - b.Handshakes - 3*b.Monitoring
		if want := min(files/10, 1000); left < want {
			t.Errorf("%+v leaves %d descriptors, want at least %d", b, left, want)
		}
	}
}

func TestClientsShare(t *testing.T) {
	for files, want := range map[int]int{0: 1, 1: 1, 1024: 512, 20000: 15392, 1 << 20: 1032192} {
		if got := divide(files).Clients; got != want {
			t.Errorf("%d files allow %d clients, want %d", files, got, want)
		}
	}
}
