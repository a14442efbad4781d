package machine

import (
	"net"
	"syscall"
	"testing"
)

func TestAcceptedConnectionsInheritKeepAlive(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var m Machine
	listener, err := m.Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(err)
	defer listener.Close()
	client, err := m.Dial(t.Context(), "tcp", listener.Addr().String())
	must(err)
	defer client.Close()
	accepted, err := listener.Accept()
	must(err)
	defer accepted.Close()
	raw, err := accepted.(*net.TCPConn).SyscallConn()
	must(err)
	for _, option := range []struct{ level, name, want int }{
		{syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, 1},
		{syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, keepAliveSeconds},
		{syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL, keepAliveSeconds},
	} {
		must(raw.Control(func(fd uintptr) {
			if got, err := syscall.GetsockoptInt(int(fd), option.level, option.name); err != nil || got != option.want {
				t.Errorf("option %d is %d (%v), want %d", option.name, got, err, option.want)
			}
		}))
	}
}
