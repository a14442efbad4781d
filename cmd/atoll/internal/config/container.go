package config

import (
	"net"
	"os"
	"path/filepath"
)

// ContainerKey is the key that turns on container mode. Atoll's images set it.
const ContainerKey = "container"

// BindAllInterfacesInContainer makes the default RESP and HTTP addresses listen on all interfaces in container mode, because
// published ports can't reach a container's loopback interface. It leaves explicitly set addresses alone, and does
// nothing if allow-plaintext was explicitly set to false. Clients outside the container still need a token.
func (c *Config) BindAllInterfacesInContainer(networks string) {
	if !c.Bool(ContainerKey) || c.Source["allow-plaintext"] != "" && !c.Bool("allow-plaintext") || usesHostNetwork(networks) {
		return
	}
	for _, open := range []struct{ name, unless string }{{"resp-addr", "resp-tls-addr"}, {"http-addr", ""}} {
		if c.Source[open.name] != "" || open.unless != "" && c.Source[open.unless] != "" {
			continue
		}
		k, _ := FindKey(open.name)
		_, port, _ := net.SplitHostPort(k.Default) // The default is always valid.
		c.values[k.Name], c.Source[k.Name] = ":"+port, c.Source[ContainerKey]
		c.Exposed = append(c.Exposed, k.Name)
	}
}

// NetworkDevicesDir is the directory in which Linux lists network devices.
const NetworkDevicesDir = "/sys/class/net"

// usesHostNetwork reports whether the container shares the host's network (docker run --network host), which is assumed
// if a hardware network device is visible. In that case the host can reach the loopback interface, so the node must not
// listen on other interfaces by default.
func usesHostNetwork(dir string) bool {
	hardware, err := filepath.Glob(filepath.Join(dir, "*", "device"))
	return err == nil && len(hardware) > 0
}

// ContainerName returns the host name, which Docker sets to the container's id by default.
func ContainerName() string {
	name, err := os.Hostname()
	if err != nil {
		return "CONTAINER"
	}
	return name
}
