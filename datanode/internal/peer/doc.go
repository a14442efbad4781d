// Package peer groups a data node's connections to other processes: the choice of a metadata node, the streams and messages
// between data nodes, and the balancer's PROXY protocol. It knows nothing of sessions or of the store.
package peer
