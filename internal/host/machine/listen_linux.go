package machine

import (
	"errors"
	"net"
	"strings"
	"syscall"
)

// These are Go's defaults for keep-alive probes.
const (
	keepAliveSeconds = 15
	keepAliveProbes  = 9
)

// listenConfig makes accepting a connection cheap. Go would set the keep-alive options with four system calls for each connection,
// which on Linux can inherit them from the listener. It would also accept through Multipath TCP.
func listenConfig() *net.ListenConfig {
	config := &net.ListenConfig{KeepAlive: -1, Control: enableKeepAlive}
	config.SetMultipathTCP(false)
	return config
}

func enableKeepAlive(network, _ string, listener syscall.RawConn) error {
	if !strings.HasPrefix(network, "tcp") {
		return nil
	}
	var optionErr error
	err := listener.Control(func(fd uintptr) {
		optionErr = errors.Join(
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, 1),
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, keepAliveSeconds),
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL, keepAliveSeconds),
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_KEEPCNT, keepAliveProbes),
		)
	})
	return errors.Join(err, optionErr)
}
