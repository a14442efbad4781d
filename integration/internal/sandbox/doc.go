// Package sandbox gives a test its own Linux network and mount namespaces, so that its packets, firewall rules and mounts can't affect
// the machine. The kernel removes them when the test's last process has ended. It needs root.
package sandbox
