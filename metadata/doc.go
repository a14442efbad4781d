// Package metadata runs a metadata node, which is Atoll's control plane. It connects the subpackages consensus, watch,
// control and admin, and serves the cluster's gRPC services and the admin HTTP API.
package metadata
