// Package deploy tests the files in deploy/: the systemd units, the Debian package, the container image, the compose
// cluster, and the monitoring configuration together with the metrics that it uses.
package deploy
