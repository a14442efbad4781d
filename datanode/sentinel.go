package datanode

import (
	"net"
	"strconv"
)

// sentinelAddr returns the advertised address of the Sentinel port. Its host is that of RESPAddr, unless the Sentinel
// port is bound to a different specific address. The result is empty if there is no Sentinel port, or if RESPAddr shows
// that ports are remapped, because the Sentinel port's external number is then unknown.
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
