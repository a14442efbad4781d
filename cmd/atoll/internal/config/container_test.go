package config

import (
	"os"
	"path/filepath"
	"testing"
)

// In a container with its own network, default addresses listen on all interfaces. Nothing changes outside a container,
// on the host network, or for an address that the operator has set.
func TestContainerDefaults(t *testing.T) {
	own, machines := t.TempDir(), t.TempDir()
	for _, path := range []string{filepath.Join(own, "eth0"), filepath.Join(own, "lo"), filepath.Join(machines, "eth0", "device")} {
		if err := os.MkdirAll(path, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	const respLoopback, httpLoopback = "127.0.0.1:6379", "127.0.0.1:8379"
	for _, tt := range []struct {
		name       string
		environ    []string
		networks   string
		resp, http string
	}{
		{"no container", nil, own, respLoopback, httpLoopback},
		{"container", []string{"ATOLL_CONTAINER=true"}, own, ":6379", ":8379"},
		{"network of the machine", []string{"ATOLL_CONTAINER=true"}, machines, respLoopback, httpLoopback},
		{"given", []string{"ATOLL_CONTAINER=true", "ATOLL_RESP_ADDR=127.0.0.1:7000"}, own, "127.0.0.1:7000", ":8379"},
		{"given as none", []string{"ATOLL_CONTAINER=true", "ATOLL_RESP_ADDR="}, own, "", ":8379"},
		{"TLS", []string{"ATOLL_CONTAINER=true", "ATOLL_RESP_TLS_ADDR=:6380"}, own, respLoopback, ":8379"},
		{"no plain text", []string{"ATOLL_CONTAINER=true", "ATOLL_ALLOW_PLAINTEXT=false"}, own, respLoopback, httpLoopback},
	} {
		c, err := load(t, "", tt.environ)
		if err != nil {
			t.Fatal(err)
		}
		c.BindAllInterfacesInContainer(tt.networks)
		if c.Text("resp-addr") != tt.resp || c.Text("http-addr") != tt.http {
			t.Errorf("%s: resp %q, http %q", tt.name, c.Text("resp-addr"), c.Text("http-addr"))
		}
	}
}
