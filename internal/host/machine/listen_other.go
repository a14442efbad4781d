//go:build !linux

package machine

import "net"

func listenConfig() *net.ListenConfig { return new(net.ListenConfig) }
