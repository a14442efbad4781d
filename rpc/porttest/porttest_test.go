package porttest

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestAddr(t *testing.T) {
	seen := map[string]bool{}
	t.Run("held", func(t *testing.T) {
		for range 500 { // Without the reservations, some of the 16,384 ports would be returned twice.
			addr := Addr(t)
			if seen[addr] {
				t.Fatalf("%s came twice", addr)
			}
			seen[addr] = true
		}
	})
	held := 0
	for addr := range seen {
		switch l, err := net.ListenPacket("udp", addr); {
		case err == nil:
			_ = l.Close()
		case errors.Is(err, syscall.EADDRINUSE): // Another process's test may hold it.
			held++
		default:
			t.Fatal(err)
		}
	}
	if held > len(seen)/2 {
		t.Errorf("%d of %d are held after their test", held, len(seen))
	}
}
