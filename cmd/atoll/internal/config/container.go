package config

import (
	"net"
	"os"
	"path/filepath"
)

// ContainerKey says that the process runs in a container: the images set it.
const ContainerKey = "container"

// ExposeInContainer makes a process in a container reachable by the ports that are published. The container's loopback is nobody else's, so
// what listens there by default would reset every connection. An address that was given stays, and so does all where the plain text that
// this means was refused. Who has no token gets in from the container itself alone.
func (c *Config) ExposeInContainer(networks string) {
	if !c.Bool(ContainerKey) || c.Source["allow-plaintext"] != "" && !c.Bool("allow-plaintext") || usesHostNetwork(networks) {
		return
	}
	for _, open := range []struct{ name, unless string }{{"resp-addr", "resp-tls-addr"}, {"http-addr", ""}} {
		if c.Source[open.name] != "" || open.unless != "" && c.Source[open.unless] != "" {
			continue
		}
		k, _ := FindKey(open.name)
		_, port, _ := net.SplitHostPort(k.Default) // a constant
		c.values[k.Name], c.Source[k.Name] = ":"+port, c.Source[ContainerKey]
		c.Exposed = append(c.Exposed, k.Name)
	}
}

// NetworkDevicesDir is where Linux tells of the network's devices.
const NetworkDevicesDir = "/sys/class/net"

// usesHostNetwork reports whether the machine's own network is the container's (docker run --network host): it has a device of hardware.
// The loopback is the machine's then, and nothing else may be opened unasked.
func usesHostNetwork(dir string) bool {
	hardware, err := filepath.Glob(filepath.Join(dir, "*", "device"))
	return err == nil && len(hardware) > 0
}

// ContainerName is by default the id of the container, by which docker knows it.
func ContainerName() string {
	name, err := os.Hostname()
	if err != nil {
		return "CONTAINER"
	}
	return name
}
