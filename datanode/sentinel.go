package datanode

import (
	"net"
	"strconv"
)

// sentinelAddr returns where clients reach the node's Sentinel port: on the host by which they reach its port for data, unless it listens on another
// address alone. It is empty if there is no such port, or if ports are published under other numbers, which only the one for data is known by.
func (c *Config) sentinelAddr() string {
	data := c.RESPListener
	if data == nil {
		data = c.RESPTLSListener
	}
	if c.SentinelListener == nil || data == nil {
		return ""
	}
	own, ok := c.SentinelListener.Addr().(*net.TCPAddr)
	resp, also := data.Addr().(*net.TCPAddr)
	host, port, err := net.SplitHostPort(c.RESPAddr)
	if !ok || !also || err != nil || port != strconv.Itoa(resp.Port) {
		return ""
	}
	if !own.IP.IsUnspecified() && !own.IP.Equal(resp.IP) {
		host = own.IP.String()
	}
	return net.JoinHostPort(host, strconv.Itoa(own.Port))
}
